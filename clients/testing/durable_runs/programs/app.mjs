// Replaces the guide's app.mjs: short times, and a model and a mail server that log each call to a file.

import { existsSync, unlinkSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { logEffect } from "./harness.mjs"

export * from "./harness.mjs"

export async function* model(run) {
  yield logEffect(run, "draft", run)
  for (let count = 0; count < 3 || existsSync(`${run}.endless`); count++) {
    await sleep(100)
    yield ` ${count}`
  }
}

export async function sendMail(text, run) {
  const effect = logEffect(run, "send", text)
  if (existsSync(`${run}.broken`)) throw new Error("planned failure")
  if (existsSync(`${run}.flaky`)) {
    unlinkSync(`${run}.flaky`)
    throw new Error("planned failure")
  }
  await sleep(300)
  return effect
}
