// Prints the turns that the console's Conversation view shows for a JSON stream: `node conversation.mjs STREAM_URL`.

import { entryOf, recordsIn } from "../../gateway/console/src/api/stream.js"
import { conversationOf } from "../../gateway/console/src/conversation/formats.js"

const entries = []
for (let offset = "-1", isUpToDate = false; !isUpToDate;) {
  const response = await fetch(`${process.argv[2]}?format=records&offset=${offset}`)
  const text = await response.text()
  if (!response.ok) throw new Error(`${response.status}: ${text}`)
  for (const record of recordsIn(text)) entries.push(entryOf(record, true))
  offset = response.headers.get("stream-next-offset") ?? ""
  isUpToDate = response.headers.has("stream-up-to-date")
}
console.log(JSON.stringify(conversationOf(entries).map(({ kind, title, text, result }) => ({ kind, title, text, result }))))
