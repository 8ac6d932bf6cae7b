// Empties a chat. It keeps the stream, because pages follow it, and the name of a deleted stream stays blocked while it has forks.

import { last } from "../../read/last.js"
import { ignoring, isOneOf } from "../../transport/errors.js"
import { START } from "../../transport/position.js"
import { updateAttributes } from "../../write/attributes.js"
import { MISSING } from "./records.js"
import type { ChatStream } from "./records.js"

/** Returns false if the chat does not exist. */
export async function clear(stream: ChatStream): Promise<boolean> {
  try {
    // This removes nothing, but fails before any change if the token may not trim.
    await stream.trim(START, { loseState: true })
  } catch (error) {
    if (isOneOf(error, MISSING)) return false
    throw error
  }

  // The append has no condition, which a busy backend would always break. So its result can lie after later records.
  const before = await stream.append({ type: "chat-clear" })
  await updateAttributes(stream, { title: null })
  const found = await last(stream, 1, { where: { "/type": "chat-clear" }, before }).catch(ignoring("offset_gone"))
  const record = found?.[0]
  // A later clear has trimmed this one.
  if (!record) return true

  await stream.trim(record, { loseState: true })
  for (const { offset } of await stream.snapshots()) {
    if (offset < record.next) await stream.deleteSnapshot(offset)
  }
  return true
}
