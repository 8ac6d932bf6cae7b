// Appends numbers until the file `finish` exists, or only one unless it is `busy`. Prints their count.

import { existsSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"
import { client } from "./app.mjs"

const kind = process.argv[2]
const writer = client.stream(kind, { attributes: { status: "running" } }).writer({ abandonAfterMs: 30_000 })
let count = 0
while (!existsSync("finish")) {
  if (count === 0 || kind === "busy") {
    writer.append(count)
    count += 1
  }
  await sleep(100)
}
await writer.finish()
console.log(count)
