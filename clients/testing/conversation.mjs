// Prints the messages, calls and steps that the console shows for a JSON stream: `node conversation.mjs STREAM_URL`.

import { entryOf, recordsIn } from "../../gateway/console/src/api/stream.js"
import { runOf } from "../../gateway/console/src/run/formats.js"
import { textOf } from "../../gateway/console/src/run/model.js"

const entries = []
for (let offset = "-1", isUpToDate = false; !isUpToDate;) {
  const response = await fetch(`${process.argv[2]}?format=records&offset=${offset}`)
  const text = await response.text()
  if (!response.ok) throw new Error(`${response.status}: ${text}`)
  for (const record of recordsIn(text)) entries.push(entryOf(record, true))
  offset = response.headers.get("stream-next-offset") ?? ""
  isUpToDate = response.headers.has("stream-up-to-date")
}
const items = runOf(entries).items.filter(({ kind, role }) => kind !== "span" || role === "step")
const brief = (item) => {
  const { kind, title, input = "", hasResult, isFailed } = item
  return {
    kind,
    title,
    isFailed,
    ...(kind === "tool" ? { text: input, result: hasResult ? textOf(item) : undefined } : { text: textOf(item) }),
  }
}
console.log(JSON.stringify(items.map(brief)))
