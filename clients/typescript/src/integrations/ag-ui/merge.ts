// Decides with which messages and state a run begins, if the caller and the stored thread differ. No I/O.

import type { Message } from "@ag-ui/client"

import { isEqual } from "./events.js"
import type { View } from "./events.js"

/** The roles of the messages that callers write. A caller's copy of any other message can be an unfinished one. */
const WRITTEN = ["user", "system", "developer"]

const byId = (messages: Message[]) => new Map(messages.map((message) => [message.id, message]))

/**
 * A three-way merge. `seen` is the thread as the caller last received it: the changes that the caller has made since then are
 * applied to `stored`. A caller that has seen nothing removes nothing.
 */
export function merge(seen: View, stored: View, input: View): View {
  const [before, now, given] = [byId(seen.messages), byId(stored.messages), byId(input.messages)]
  // New messages stay in front of the stored message that follows them in the input.
  const inFront = new Map<string, Message[]>()
  let added: Message[] = []
  for (const message of given.values()) {
    if (now.has(message.id)) {
      inFront.set(message.id, added)
      added = []
    } else if (!before.has(message.id)) {
      added.push(message)
    }
  }
  const messages = stored.messages.flatMap((message) => {
    const [old, own] = [before.get(message.id), given.get(message.id)]
    // An input never has activity messages.
    if (!own) return old && message.role !== "activity" ? [] : [message]
    const isEdited = old ? !isEqual(old, own) : WRITTEN.includes(own.role)
    return [...(inFront.get(message.id)?.splice(0) ?? []), isEdited ? own : message]
  })
  // An initial state starts a thread, but does not reset one.
  const isFirst = seen.messages.length === 0 && isEqual(stored.state, {})
  const hasNewState = input.state !== undefined && input.state !== null && (isFirst || !isEqual(input.state, seen.state))
  return { messages: [...messages, ...added], state: hasNewState ? input.state : stored.state }
}
