// The newest messages of the chats that a backend has served last, so that it reads only what has changed since.

import type { UIMessage } from "ai"

import type { Message } from "../../read/events.js"
import { read } from "../../read/filtered.js"
import { ignoring } from "../../transport/errors.js"
import { STALE_OFFSET } from "../log.js"
import { unpack } from "./files.js"
import type { Log } from "./log.js"
import { IS_MESSAGE, lengthOf, tokensOf } from "./records.js"
import type { ChatStream, Checkpoint, MessageRecord } from "./records.js"

const CHARS_MAX = 64 << 20
const CHATS_MAX = 10_000

/** Messages as they were at a checkpoint. */
export interface Cached {
  messages: UIMessage[]
  /** The index of the first, and the tokens of the answers before it. */
  first: number
  tokens: number
  turn: string | undefined
  next: string
  /** Where the stream began. A trim since then may have removed some of them. */
  earliest: string | undefined
  chars: number
}

export class Cache {
  readonly #chats = new Map<string, Cached>()
  #chars = 0

  get({ name }: ChatStream): Cached | undefined {
    return this.#chats.get(name)
  }

  /** Keeps the `last` messages of a log that is at a checkpoint. */
  put(log: Log, last: number): void {
    if (!log.isSaved) return
    this.delete(log.stream.name)

    const dropped = log.messages.slice(0, -last)
    const messages = log.messages.slice(dropped.length)
    const chars = messages.reduce((total, message) => total + lengthOf(message), 0)
    if (chars === 0 || chars > CHARS_MAX) return

    const [first, tokens] = [log.earlier.count + dropped.length, log.earlier.tokens + tokensOf(dropped)]
    this.#chats.set(log.stream.name, { messages, first, tokens, turn: log.turn, next: log.next, earliest: log.earliest, chars })
    this.#chars += chars

    for (const oldest of this.#chats.keys()) {
      if (this.#chars <= CHARS_MAX && this.#chats.size <= CHATS_MAX) break
      this.delete(oldest)
    }
  }

  delete(name: string): void {
    this.#chars -= this.#chats.get(name)?.chars ?? 0
    this.#chats.delete(name)
  }
}

/** The cached messages as they are at a later checkpoint. Nothing if a new load is needed, or costs less. */
export async function advance(stream: ChatStream, cached: Cached, checkpoint: Message<Checkpoint>): Promise<UIMessage[] | undefined> {
  if (checkpoint.data.turn === cached.turn) return cached.messages

  const limit = cached.messages.length + 1
  const changes = read(stream, { from: cached.next, until: checkpoint.offset, where: IS_MESSAGE, limit })
  const records = (await Promise.resolve(changes).catch(ignoring(...STALE_OFFSET))) as Message<MessageRecord>[] | undefined
  if (!records || records.length === limit) return undefined

  const messages = [...cached.messages]
  for (const record of records) {
    const place = record.data.index - cached.first
    const message = place >= 0 && place <= messages.length && (await unpack(stream, record))
    if (!message) return undefined

    messages.splice(place, record.data.revises ? 1 : Infinity, message)
  }

  return cached.first + messages.length === checkpoint.data.count ? messages : undefined
}
