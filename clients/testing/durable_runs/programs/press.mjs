// Presses a button of the guide for each line `BUTTON STREAM [ARGUMENT]`, and answers `ok` or the code of a conflict.

import { createInterface } from "node:readline"
import { client } from "./app.mjs"
import * as buttons from "./buttons.mjs"

for await (const line of createInterface({ input: process.stdin })) {
  const [button, name, argument = name] = line.split(" ")
  try {
    await buttons[button](client.stream(name), argument)
    console.log("ok")
  } catch (error) {
    if (error.status !== 409) throw error
    console.log(error.code)
  }
}
