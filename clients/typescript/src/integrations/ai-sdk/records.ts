// The records in the stream of a chat. No I/O.
//
// A turn is a `chat-turn`, the chunks of its answer, and a `chat-end`. Chunks do not name their turn: all that begins or
// extends a turn is a conditional append, so a backend whose turn has ended cannot add to the next one.
//
// Between two turns, a backend saves each changed message as one record, and then a checkpoint. Readers begin at the last
// checkpoint, and go backwards through these records. Those name the index of their message and no offset, because exports and
// restores change offsets.

import type { UIMessage, UIMessageChunk } from "ai"

import type { Ursula } from "../../client.js"
import type { Stream } from "../../stream.js"
import type { Part } from "../parts.js"
import { segment, streamOf, sum } from "../runs.js"
import type { Id, Status } from "../runs.js"

/** A message in the stream of a chat. */
export type ChatRecord =
  | TurnRecord
  | { type: "chat-heartbeat" }
  /** Ends this turn, and is ignored if the turn has ended before. */
  | { type: "chat-end"; turn: string; status: Exclude<Status, "running"> }
  | { type: "chat-clear" }
  | MessageRecord
  /** A part of the JSON of a large message. */
  | ({ type: "chat-file"; file: string } & Part)
  | Checkpoint
  /** A part of a list of records that exceeds an append. They all count at the last part. */
  | ({ type: "ursula-part" } & Part)
  | UIMessageChunk

export interface TurnRecord {
  type: "chat-turn"
  turn: string
  timeoutMs: number
  /** The question, which replaces one with its id and all that follows. Without it, the last answer continues. */
  message?: UIMessage
  /** The index of the replaced question, for readers that have not loaded it. */
  replaces?: number
  /** The chunks directly before this record are results of tools for earlier answers. This is the id of the answer of each. */
  results?: string[]
}

/** A finished message. It replaces the message with its index, and removes all later ones. */
export interface MessageRecord {
  type: "chat-message"
  index: number
  /** With `file`, only the text. */
  message: UIMessage
  /** The later messages stay. */
  revises?: true
  /** The tokens of all earlier answers. */
  tokens?: number
  /** The `chat-file` records before this one that have the whole message. */
  file?: { id: string; parts: number }
}

/** The records before it have all `count` messages of the chat after `turn`. */
export interface Checkpoint {
  type: "chat-checkpoint"
  count: number
  turn: string | undefined
  status: Status | undefined
}

export type ChatStream = Stream<ChatRecord, unknown>

export const IS_MESSAGE = "/type=chat-message"
export const MISSING = ["stream_not_found", "bucket_not_found"]
export const PREFIX = "chats/"

export function chatStream(client: Ursula, id: Id, prefix = PREFIX): ChatStream {
  return streamOf(client, prefix + segment(id))
}

/** What a user reads in a message, without reasoning, tools and files. */
export function visibleText({ parts }: UIMessage): string {
  return parts.flatMap((part) => (part.type === "text" && typeof part.text === "string" ? [part.text] : [])).join("\n")
}

/** The metadata of answers. They have the model and the tokens only if the program adds them. */
export function metadataOf(messages: UIMessage[]): Record<string, any>[] {
  return messages.flatMap(({ role, metadata }) => (role === "assistant" ? [Object(metadata)] : []))
}

export function tokensOf(messages: UIMessage[]): number {
  const usages = metadataOf(messages).map(({ totalUsage, usage }) => totalUsage ?? usage)
  return sum(usages.flatMap((used) => [used?.inputTokens, used?.outputTokens]))
}

const lengths = new WeakMap<UIMessage, number>()

/** The length of the JSON of a message, which must not change afterwards. */
export function lengthOf(message: UIMessage): number {
  if (!lengths.has(message)) lengths.set(message, JSON.stringify(message).length)
  return lengths.get(message)!
}
