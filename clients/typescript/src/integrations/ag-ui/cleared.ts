// Recognises the messages that `clear` has removed, in the input of a client that still has them.
//
// The last run of `clear` lists digests of the ids of the removed user messages. Each of those begins a turn.

import type { BaseEvent, Message, RunAgentInput } from "@ag-ui/client"

import { last } from "../../read/last.js"
import { sha256 } from "../sha256.js"
import { notesOf } from "./events.js"
import type { View } from "./events.js"
import type { Thread } from "./thread.js"

/** A thread remembers so many removed user messages, the newest ones. */
const REMOVED_MAX = 10_000
const DIGEST_LENGTH = 16

const isQuestion = ({ role }: Message) => role === "user"

/** An id can have any length, and can reveal its message. */
function digestOf({ id }: Message): string {
  return sha256(new TextEncoder().encode(id)).slice(0, DIGEST_LENGTH)
}

/** The digests that the last `clear` has stored. */
export async function readRemoved(thread: Thread, signal?: AbortSignal): Promise<string[]> {
  const [marker] = await last(thread.stream, 1, { where: { "/metadata/ursula/cleared": true }, signal })
  const { removed } = notesOf(marker?.data as BaseEvent | undefined)

  return Array.isArray(removed) ? removed : []
}

/** The digests after these messages are removed, too. */
export function addRemoved(removed: string[], messages: Message[]): string[] {
  const added = messages.filter(isQuestion).map(digestOf)

  return [...new Set([...removed, ...added])].slice(-REMOVED_MAX)
}

/** What a client asks for, and what it knows of the thread. */
interface Call {
  thread: Thread
  input: RunAgentInput
  seen: View
  instructions: Set<string>
  signal: AbortSignal
}

/** The input of a client without the cleared turns, and with the state of a new caller. */
export async function withoutCleared({ thread, input, seen, instructions, signal }: Call): Promise<View> {
  const { messages, state } = input
  const stored = await thread.transcript.view()
  const known = new Set(stored.messages.map(({ id }) => id))

  // The last message is what the client asks now, whatever its id.
  const isSuspect = (message: Message) => isQuestion(message) && message !== messages.at(-1) && !known.has(message.id)
  if (thread.next === "start" || !messages.some(isSuspect)) return { messages, state }

  const removed = new Set(await readRemoved(thread, signal))
  const lastCleared = messages.findLastIndex((message) => isSuspect(message) && removed.has(digestOf(message)))
  if (lastCleared === -1) return { messages, state }

  const nextTurn = messages.findIndex((message, n) => n > lastCleared && isQuestion(message))
  const isNew = (n: number) => nextTurn !== -1 && n >= nextTurn

  return { messages: messages.filter(({ id }, n) => isNew(n) || instructions.has(id)), state: seen.state }
}
