// Follows all runs on one connection, and writes each event to a file.

import { openSync, writeSync } from "node:fs"
import { client } from "./app.mjs"

const log = openSync("followed-typescript.jsonl", "w")
for await (const event of client.follow({ prefix: "runs/", from: "start" })) {
  writeSync(log, `${JSON.stringify([event.stream, event.data])}\n`)
}
