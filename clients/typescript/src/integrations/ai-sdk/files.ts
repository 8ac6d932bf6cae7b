// Keeps large results of tools, and images, out of the records of messages, so that no search and no page of records has them.
//
// Such a file is a series of records in the stream of its chat, and not a stream of its own. So it has the permissions and
// the lifetime of the chat, and each fork, export, deletion and erasure includes it.

import type { UIMessage } from "ai"

import type { Message } from "../../read/events.js"
import { last } from "../../read/last.js"
import { ignoring } from "../../transport/errors.js"
import { randomName } from "../../transport/runtime.js"
import { splitJson } from "../parts.js"
import type { Part } from "../parts.js"
import { lengthOf, visibleText } from "./records.js"
import type { ChatRecord, ChatStream, MessageRecord } from "./records.js"

/** A message that has more than this beside its text becomes a file. */
const INLINE_CHARS_MAX = 32 << 10
/** The text that a record keeps for searches. */
const TEXT_CHARS_MAX = 1 << 20

/** The records that store a message. */
export function pack(record: MessageRecord): ChatRecord[] {
  const { message } = record
  const text = visibleText(message).slice(0, TEXT_CHARS_MAX)
  if (lengthOf(message) - JSON.stringify(text).length <= INLINE_CHARS_MAX) return [record]

  const id = randomName()
  const parts = splitJson(JSON.stringify(message)).map((part): ChatRecord => ({ type: "chat-file", file: id, ...part }))
  const searchable: UIMessage = { id: message.id, role: message.role, parts: [{ type: "text", text }] }

  return [...parts, { ...record, message: searchable, file: { id, parts: parts.length } }]
}

/** The whole message of a record. Nothing if its file was trimmed. */
export async function unpack(stream: ChatStream, record: Message<MessageRecord>, signal?: AbortSignal): Promise<UIMessage | undefined> {
  const { message, file } = record.data
  if (!file) return message

  const where = { "/type": "chat-file", "/file": file.id }
  const parts = await last(stream, file.parts, { where, before: record.offset, signal }).catch(ignoring("offset_gone"))
  if (parts?.length !== file.parts) return undefined

  return JSON.parse(parts.map(({ data }) => (data as Part).text).join(""))
}
