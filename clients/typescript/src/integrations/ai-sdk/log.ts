// The records of a chat's stream, and the messages that they add up to. Pages and backends read them with this one fold.
//
// A turn is a `chat-turn`, the chunks of its answer, and a `chat-end`. Chunks do not name their turn: all that begins or
// extends a turn is a conditional append, so a backend whose turn has ended cannot add to the next one.

import type { UIMessage, UIMessageChunk } from "ai"

import type { Ursula } from "../../client.js"
import type { Event, Snapshot } from "../../read/events.js"
import type { Stream } from "../../stream.js"
import { ConflictError, UrsulaError, isOneOf } from "../../transport/errors.js"
import { START } from "../../transport/position.js"
import { ConditionalLog } from "../log.js"
import { split } from "../parts.js"
import type { Part } from "../parts.js"
import { segment, streamOf, textOf } from "../runs.js"
import type { Id, Status } from "../runs.js"
import { messagesOf } from "./assemble.js"
import { inherited } from "./forks.js"
import { isOfFold } from "./snapshots.js"
import type { Saved } from "./snapshots.js"

/** A message in the stream of a chat. */
export type ChatRecord =
  /**
   * `message` is a question, which replaces one with its id and all that follows. Without it, the last answer continues.
   * The chunks directly before this record are results of tools for earlier answers, if `results` has the id of the answer of each.
   */
  | { type: "chat-turn"; turn: string; timeoutMs: number; message?: UIMessage; results?: string[] }
  | { type: "chat-heartbeat" }
  /** Ends this turn, and is ignored if the turn has ended before. */
  | { type: "chat-end"; turn: string; status: Exclude<Status, "running"> }
  | { type: "chat-clear" }
  /** A part of a list of records that exceeds an append. They all count at the last part. */
  | ({ type: "ursula-part" } & Part)
  | UIMessageChunk

export type ChatStream = Stream<ChatRecord, Saved>

export type OnEvent = (event: Event<ChatRecord, Saved>, log: Log) => void

export interface Turn {
  readonly id: string
  /** How long a silence means that the backend has died. */
  readonly timeoutMs: number
  /** The messages before the first chunk. If the last one is an answer, the chunks continue it. */
  readonly before: UIMessage[]
  readonly chunks: UIMessageChunk[]
  status: Status
  /** The messages after the turn, once it has ended. */
  after?: UIMessage[]
}

export const NO_RESULT = "The answer was interrupted before this call had a result. The tool may have run."
const LOST = "they were trimmed, and the snapshot of its source cannot be read. Clear the chat to use it."
export const MISSING = ["stream_not_found", "bucket_not_found"]
/** A shorter log is read as fast as a snapshot. */
const SNAPSHOT_AFTER_CHARS = 16 << 10
/** The server refuses a larger snapshot by default. */
const SNAPSHOT_CHARS_MAX = 64 << 20

export function chatStream(client: Ursula, id: Id, prefix = "chats/"): ChatStream {
  return streamOf(client, prefix + segment(id))
}

export function firstQuestion(messages: UIMessage[]): string {
  return textOf(messages.find(({ role }) => role === "user")?.parts)
}

/** The conditional log of one chat. */
export class Log extends ConditionalLog<ChatRecord, Saved, void> {
  /** The messages without the running answer. A change replaces the array. */
  messages: UIMessage[] = []
  running: Turn | undefined
  /** The id and the status of the latest turn. */
  turn: string | undefined
  status: Status | undefined
  /** The text of the last error in the chunks that were read. */
  error: string | undefined
  /** The first question before the latest clear. A late patch can have made it the title again. */
  clearedQuestion = ""
  /** The chunks since the last turn has ended. */
  #between: UIMessageChunk[] = []
  #charsSinceSnapshot = 0
  /** Whether trimmed records come before the messages, and neither a snapshot nor a clear stands for them. */
  #isCut = false
  /** The snapshot that a fork has taken from its source, until it is published in the fork. */
  #inherited: Snapshot<Saved> | undefined
  protected override readonly takesSnapshots = true

  /**
   * Reads the newest snapshot, and what follows it. A missing stream is an empty chat.
   * @throws if the chat is a fork that has lost its history
   */
  static async load(client: Ursula, stream: ChatStream, signal?: AbortSignal, onEvent?: OnEvent): Promise<Log> {
    const log = await Log.#read(client, stream, signal, onEvent)
    await log.stopOrphan(signal)
    return log
  }

  static async #read(client: Ursula, stream: ChatStream, signal?: AbortSignal, onEvent?: OnEvent): Promise<Log> {
    let log = new Log(stream)
    try {
      const snapshot = await stream.snapshot(undefined, { signal })
      if (snapshot) await (isOfFold(snapshot) ? log.#skipTrimmed(signal) : log.take(snapshot))
      await log.catchUp(signal, onEvent)
      if (log.#isCut || log.next === "start") {
        const start = await inherited(client, stream, log.messages[0]?.id, signal)
        if (start === "lost") throw new Error(`The fork ${stream.name} lacks its earlier messages: ${LOST}`)
        if (!start) {
          // Otherwise a page would load again at the next record, and could miss a short turn.
          if (log.next === "start") await log.#skipTrimmed(signal)
          return log
        }
        log = new Log(stream)
        await log.take((log.#inherited = start))
        await log.catchUp(signal, onEvent)
      }
    } catch (error) {
      if (isOneOf(error, MISSING)) return new Log(stream)
      if (!isOneOf(error, ["offset_gone"])) throw error
      // A trim has passed the snapshot, so the chat consists of the turns that remain.
      log = new Log(stream)
      await log.#skipTrimmed(signal)
      await log.catchUp(signal, onEvent)
    }
    return log
  }

  /** Stops a turn that no backend can continue, because the stream is closed, or is a fork from within that turn. */
  async stopOrphan(signal?: AbortSignal): Promise<void> {
    if (!this.running) return
    try {
      const { next, isClosed, forkOffset } = await this.stream.info({ signal })
      if (next === this.next && (isClosed || next === forkOffset)) await this.#end("stopped")
    } catch (error) {
      // The next read or append meets a deletion, too.
      if (!isOneOf(error, [...MISSING, "stream_gone"])) throw error
    }
  }

  /** Begins at the earliest record. A read from the start would leave out those before the snapshot of a fold. */
  async #skipTrimmed(signal?: AbortSignal): Promise<void> {
    const { earliest = START } = await this.stream.info({ signal })
    this.#isCut = earliest !== START
    if (this.#isCut) this.next = earliest
  }

  override catchUp(signal?: AbortSignal, onEvent?: OnEvent): Promise<void> {
    return this.readOn(signal, (event) => onEvent?.(event, this))
  }

  /** A deletion is an error, because it ends the answer. */
  protected override async recover(error: unknown): Promise<void> {
    if (!(error instanceof ConflictError)) throw error

    const before = this.next
    await this.catchUp()
    // The records up to the tail were trimmed.
    if (this.next === before) this.next = error.tail
  }

  protected override split(records: ChatRecord[]): ChatRecord[][] {
    return split("a request", records).map((part) => [{ type: "ursula-part", ...part }])
  }

  /** The turn goes on from the tail, unless a record there has ended it. */
  protected override async advanceWithoutOffset(): Promise<void[]> {
    await this.catchUp()
    return []
  }

  /** Publishes a snapshot once the records after the last one are as large, so that all snapshots cost no more than the log. */
  async save(): Promise<void> {
    if (this.running || this.joiner.isPending || this.next === "start" || this.#charsSinceSnapshot < SNAPSHOT_AFTER_CHARS) return
    const saved = { messages: this.messages, turn: this.turn, status: this.status }
    if (JSON.stringify(saved).length > Math.min(this.#charsSinceSnapshot, SNAPSHOT_CHARS_MAX)) return
    await this.#publish(this.next, saved)
    this.#charsSinceSnapshot = 0
  }

  /** Makes a fork independent of the snapshot of its source. */
  async keepInherited(): Promise<void> {
    if (this.#inherited) await this.#publish(this.#inherited.next, this.#inherited.data)
    this.#inherited = undefined
  }

  async #publish(next: string, saved: Saved): Promise<void> {
    await this.stream.publish(next, saved).catch((error) => {
      if (!isOneOf(error, ["snapshot_stale", "snapshot_differs", "state_not_saved", "body_too_large"])) throw error
    })
  }

  override async take(event: Event<ChatRecord, Saved>): Promise<void> {
    if (event.kind === "data") {
      if (event.afterTrim) this.#isCut = true
      await this.apply(event.data)
    } else {
      if (isOfFold(event)) throw new UrsulaError("offset_gone", `${this.stream.name} was trimmed while it was read`)
      if (!Array.isArray(event.data?.messages)) throw new TypeError(`the snapshot of ${this.stream.name} is not that of a chat`)
      await this.#end("stopped")
      // The snapshot can stand for a clear.
      if (this.messages[0]?.id !== event.data.messages[0]?.id) this.clearedQuestion = firstQuestion(this.messages) || this.clearedQuestion
      ;({ messages: this.messages, turn: this.turn, status: this.status } = event.data)
      this.joiner.drop()
      this.#isCut = false
      this.#charsSinceSnapshot = 0
    }
    this.next = event.next
  }

  protected override async apply(record: ChatRecord): Promise<void> {
    if (record?.type === "ursula-part") {
      for (const joined of (this.joiner.add(record)?.value as ChatRecord[] | undefined) ?? []) await this.apply(joined)
      return
    }
    this.joiner.drop()
    this.#charsSinceSnapshot += JSON.stringify(record).length
    if (typeof record?.type !== "string" || record.type === "chat-heartbeat") return
    if (record.type === "chat-turn") {
      await this.#end("stopped")
      const { turn: id, timeoutMs, message, results = [] } = record
      await this.#addResults(results)
      if (message) {
        const index = this.messages.findIndex(({ id }) => id === message.id)
        this.messages = [...(index < 0 ? this.messages : this.messages.slice(0, index)), message]
      }
      this.running = { id, timeoutMs, before: this.messages, chunks: [], status: "running" }
      this.turn = id
      this.status = "running"
    } else if (record.type === "chat-end") {
      if (record.turn === this.running?.id) await this.#end(record.status)
    } else if (record.type === "chat-clear") {
      await this.#end("stopped")
      this.clearedQuestion = firstQuestion(this.messages) || this.clearedQuestion
      this.messages = []
      this.#isCut = false
      this.turn = this.status = undefined
    } else {
      if (record.type === "error") this.error = String(record.errorText)
      ;(this.running?.chunks ?? this.#between).push(record)
    }
  }

  async #addResults(ids: string[]): Promise<void> {
    const between = this.#between.splice(0).slice(-ids.length)
    for (const id of new Set(ids)) {
      const index = this.messages.findIndex((message) => message.id === id)
      if (index < 0) continue
      const [answer] = await messagesOf({ before: [this.messages[index]!], chunks: between.filter((_, n) => ids[n] === id) })
      this.messages = this.messages.with(index, answer!)
    }
  }

  async #end(status: Status): Promise<void> {
    const turn = this.running
    if (!turn) return
    const messages = await messagesOf(turn)
    this.messages = turn.after = status === "done" ? messages : cutOff(messages)
    this.status = turn.status = status
    this.running = undefined
  }
}

/** Ends the open tool calls of an incomplete answer, because models refuse a call without a result. An empty answer is removed. */
function cutOff(messages: UIMessage[]): UIMessage[] {
  const answer = messages.at(-1)
  if (answer?.role !== "assistant") return messages
  const parts = answer.parts.flatMap((part): object[] => {
    if (!("toolCallId" in part)) return [part]
    if (part.state === "input-streaming") return []
    if (part.state === "approval-responded" && !part.approval.approved) return [{ ...part, state: "output-denied" }]
    const isPreliminary = part.state === "output-available" && part.preliminary
    if (part.state !== "input-available" && part.state !== "approval-responded" && !isPreliminary) return [part]
    return [{ ...part, state: "output-error", output: undefined, preliminary: undefined, errorText: NO_RESULT }]
  })
  return [...messages.slice(0, -1), ...(parts.length > 0 ? [{ ...answer, parts } as UIMessage] : [])]
}
