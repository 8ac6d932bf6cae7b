// Empties a chat. It keeps the stream, because pages follow it, and the name of a deleted stream stays blocked while it has forks.

import { last } from "../../read/last.js"
import { isOneOf } from "../../transport/errors.js"
import { START } from "../../transport/position.js"
import { updateAttributes } from "../../write/attributes.js"
import { MISSING } from "./log.js"
import type { ChatStream } from "./log.js"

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
  const [record] = await last(stream, 1, { where: { "/type": "chat-clear" }, before }).catch(unless(["offset_gone"], []))
  // A later clear has trimmed this one.
  if (!record) return true

  // Readers that the trim overtakes continue with this snapshot. It cannot replace the state of a fold, which must go first.
  const publish = () => stream.publish(record.next, { messages: [] }).catch(unless(["snapshot_stale", "snapshot_differs"], undefined))
  try {
    await publish()
  } catch (error) {
    if (!isOneOf(error, ["state_not_saved"])) throw error

    await deleteSnapshots(stream, record.next)
    await publish().catch(unless(["state_not_saved"], undefined))
  }

  await stream.trim(record, { loseState: true })
  await deleteSnapshots(stream, record.next)
  return true
}

async function deleteSnapshots(stream: ChatStream, before: string): Promise<void> {
  for (const { offset } of await stream.snapshots()) {
    if (offset < before) await stream.deleteSnapshot(offset)
  }
}

/** A handler for `catch`, which returns a value for these codes. */
function unless<T>(codes: string[], value: T): (error: unknown) => T {
  return (error) => {
    if (!isOneOf(error, codes)) throw error
    return value
  }
}
