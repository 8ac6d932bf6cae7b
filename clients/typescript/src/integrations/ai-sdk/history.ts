// The saved messages of a chat: writes their records, and reads them backwards from a checkpoint.

import type { UIMessage } from "ai"

import type { Message } from "../../read/events.js"
import { last } from "../../read/last.js"
import { ignoring } from "../../transport/errors.js"
import { pack, unpack } from "./files.js"
import { IS_MESSAGE, tokensOf } from "./records.js"
import type { ChatRecord, ChatStream, Checkpoint, MessageRecord } from "./records.js"

/** The records of one request. An edit far back makes a reader receive at most so many replaced messages. */
const PAGE_MAX = 500
/** The JSON in one append, unless a single record has more. */
const BATCH_CHARS = 1 << 20

/** The messages before those that a reader has. */
export interface Earlier {
  readonly count: number
  readonly tokens: number
  /** Where the search for them continues. Nothing if they are trimmed. */
  readonly before?: string
  /** The newest records that revise them, as far as they lie after `before`. */
  readonly revisions?: ReadonlyMap<number, Message<MessageRecord>>
}

export const NO_EARLIER: Earlier = { count: 0, tokens: 0 }

/** The newest messages of a chat. */
export interface Window {
  messages: UIMessage[]
  earlier: Earlier
}

export function hasAny({ count, before }: Earlier): boolean {
  return count > 0 && before !== undefined
}

/** The newest `wanted` of the earlier messages. Fewer only if there are no more. */
export async function readEarlier(stream: ChatStream, earlier: Earlier, wanted: number, signal?: AbortSignal): Promise<Window> {
  let { count, tokens, before } = earlier
  const revisions = new Map(earlier.revisions)
  const messages: UIMessage[] = []

  while (messages.length < wanted && hasAny({ count, tokens, before })) {
    const size = Math.min(wanted - messages.length, PAGE_MAX)
    const found = await last(stream, size, { where: [IS_MESSAGE, `/index<${count}`], before, signal }).catch(ignoring("offset_gone"))
    const page = (found ?? []) as Message<MessageRecord>[]
    before = page.length === size ? page[0]!.offset : undefined

    // A later record has replaced those whose index is not below that of the last message that was taken.
    for (const record of page.toReversed()) {
      const { index, revises } = record.data
      if (index >= count) continue

      if (!revisions.has(index)) revisions.set(index, record)
      if (revises) continue

      const message = index === count - 1 && (await unpack(stream, revisions.get(index)!, signal))
      if (!message) {
        before = undefined
        break
      }

      messages.push(message)
      revisions.delete(index)
      count = index
      tokens = record.data.tokens ?? 0
    }
  }
  return { messages: messages.toReversed(), earlier: { count, tokens, before, revisions } }
}

/** The appends that save the messages that have no record yet. They count with the checkpoint in the last one. */
export function savingAppends(
  { messages, earlier }: Window,
  hasRecord: (message: UIMessage) => boolean,
  { turn, status }: Pick<Checkpoint, "turn" | "status">,
): ChatRecord[][] {
  const lastKept = messages.findLastIndex(hasRecord)
  const records: ChatRecord[] = []
  let { tokens } = earlier

  for (const [place, message] of messages.entries()) {
    if (!hasRecord(message)) {
      const record: MessageRecord = { type: "chat-message", index: earlier.count + place, message }
      if (place < lastKept) record.revises = true
      if (tokens > 0) record.tokens = tokens
      records.push(...pack(record))
    }
    tokens += tokensOf([message])
  }

  return inBatches([...records, { type: "chat-checkpoint", count: earlier.count + messages.length, turn, status }])
}

function inBatches(records: ChatRecord[]): ChatRecord[][] {
  const batches: ChatRecord[][] = []
  let chars = Infinity

  for (const record of records) {
    if (chars >= BATCH_CHARS) {
      batches.push([])
      chars = 0
    }
    batches.at(-1)!.push(record)
    chars += JSON.stringify(record).length
  }
  return batches
}
