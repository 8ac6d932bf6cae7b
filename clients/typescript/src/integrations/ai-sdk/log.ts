// The messages that the records of a chat add up to. Pages and backends read them with this one fold.

import type { UIMessage, UIMessageChunk } from "ai"

import type { Event, Message } from "../../read/events.js"
import { ConflictError, isOneOf } from "../../transport/errors.js"
import { ConditionalLog } from "../log.js"
import { split } from "../parts.js"
import { textOf } from "../runs.js"
import type { Status } from "../runs.js"
import { messagesOf } from "./assemble.js"
import { NO_EARLIER, hasAny, readEarlier, savingAppends } from "./history.js"
import type { Window } from "./history.js"
import { MISSING, lengthOf } from "./records.js"
import type { ChatRecord, ChatStream, Checkpoint, TurnRecord } from "./records.js"

export type OnEvent = (event: Event<ChatRecord, unknown>, log: Log) => void

export interface Turn {
  readonly id: string
  /** How long a silence means that the backend has died. */
  readonly timeoutMs: number
  /** The messages before the first chunk. If the last one is an answer, the chunks continue it. */
  before: UIMessage[]
  readonly chunks: UIMessageChunk[]
  status: Status
  /** The messages after the turn, once it has ended. */
  after?: UIMessage[]
}

/** A chat between two turns. */
export interface Resting extends Window {
  turn: string | undefined
  status: Status | undefined
  next: string
}

export const NO_RESULT = "The answer was interrupted before this call had a result. The tool may have run."
/** The least number of messages that a search for an earlier one loads at a time. */
const REACH_MIN = 20
/** The states of a tool call after which a page continues its answer. */
const WAITING = ["input-available", "approval-requested"]

/** The conditional log of one chat, with at least its `last` messages. */
export class Log extends ConditionalLog<ChatRecord, unknown, void> {
  /** The messages without the running answer. A change replaces the array, and each changed message. */
  messages: UIMessage[] = []
  earlier = NO_EARLIER
  running: Turn | undefined
  /** The id and the status of the latest turn. */
  turn: string | undefined
  status: Status | undefined
  /** The text of the last error in the chunks that were read. */
  error: string | undefined
  /** The first question before the latest clear or edit of it. It may still be the title. */
  clearedQuestion = ""
  /** Where the stream began when it was loaded, if it was trimmed. */
  earliest: string | undefined
  /** Whether a checkpoint or a clear follows the latest turn. */
  isSaved = true
  /** The messages that have a record. */
  readonly #recorded = new WeakSet<UIMessage>()
  /** The chunks since the last turn has ended. */
  #between: UIMessageChunk[] = []
  #charsSinceCheckpoint = 0

  constructor(
    stream: ChatStream,
    private readonly last: number,
    private readonly signal?: AbortSignal,
  ) {
    super(stream)
  }

  get hasEarlier(): boolean {
    return hasAny(this.earlier)
  }

  /** The text of the first question, if it is loaded. */
  get firstQuestion(): string {
    return this.hasEarlier ? "" : textOf(this.messages.find(({ role }) => role === "user")?.parts)
  }

  /** Continues from a state whose messages have no records. */
  restore({ messages, earlier, turn, status, next }: Resting): void {
    Object.assign(this, { messages, earlier, turn, status, next, running: undefined, isSaved: messages.length === 0 })
  }

  /** Continues from a checkpoint. `known` are its newest messages, and `tokens` those of the answers before them. */
  async open({ data, offset, next }: Message<Checkpoint>, known: UIMessage[] = [], tokens = 0): Promise<void> {
    const earlier = { count: data.count - known.length, tokens, before: offset }

    this.restore({ messages: known, earlier, turn: data.turn, status: data.status, next })
    this.#noteCheckpoint()
    await this.#fill()
  }

  /** Adds up to `count` earlier messages, and returns them. */
  async loadEarlier(count: number): Promise<UIMessage[]> {
    const { messages, earlier } = await readEarlier(this.stream, this.earlier, count, this.signal)
    for (const message of messages) this.#recorded.add(message)

    this.earlier = earlier
    this.messages = [...messages, ...this.messages]
    if (this.running) this.running.before = [...messages, ...this.running.before]
    return messages
  }

  /** Loads earlier messages until it has those with these ids, and `margin` others before them. */
  async reach(ids: string[], margin = 0): Promise<void> {
    const lacks = (id: string) => this.messages.findIndex((message) => message.id === id) < margin
    while (this.hasEarlier && ids.some(lacks)) await this.loadEarlier(Math.max(this.messages.length, REACH_MIN))
  }

  /** Stops a turn that no backend can continue, because the stream is closed, or is a fork from within that turn. */
  async stopOrphan(): Promise<void> {
    if (!this.running) return
    try {
      const { next, isClosed, forkOffset } = await this.stream.info({ signal: this.signal })
      if (next === this.next && (isClosed || next === forkOffset)) await this.#end("stopped")
    } catch (error) {
      // The next read or append meets a deletion, too.
      if (!isOneOf(error, [...MISSING, "stream_gone"])) throw error
    }
  }

  override async catchUp(signal = this.signal, onEvent?: OnEvent): Promise<void> {
    try {
      await this.readOn(signal, (event) => onEvent?.(event, this))
    } catch (error) {
      if (!isOneOf(error, ["offset_gone"])) throw error

      // A clear trims all that lies before it.
      const [first] = await this.stream.read({ limit: 1, signal })
      if (first?.data?.type !== "chat-clear") throw error

      await this.take(first)
      await this.catchUp(signal, onEvent)
    }
  }

  /** Gives each changed message a record, unless a turn runs. After a conflict, the other writer does that. */
  async save(): Promise<void> {
    if (this.isSaved || this.running || this.joiner.isPending) return

    try {
      await this.appendInOrder(savingAppends(this, (message) => this.#recorded.has(message), this))
    } catch (error) {
      if (!isOneOf(error, ["offset_mismatch", "stream_closed"])) throw error
    }
  }

  /** Whether the last answer will continue, and has grown by little. A record at each of its steps would take quadratic space. */
  get savesLater(): boolean {
    const answer = this.messages.at(-1)
    const waits = answer?.parts.some((part) => "toolCallId" in part && WAITING.includes(part.state))

    return waits === true && this.#charsSinceCheckpoint < lengthOf(answer!) / 2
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

  override async take(event: Event<ChatRecord, unknown>): Promise<void> {
    const record = event.data as ChatRecord
    if (record?.type !== "chat-checkpoint") return super.take(event)

    await this.#end(record.status ?? "stopped")
    // An import has no turns, and a trim takes some away.
    const isKnown = record.turn === this.turn && record.count === this.earlier.count + this.messages.length
    return isKnown ? super.take(event) : this.open(event as Message<Checkpoint>)
  }

  protected override async apply(record: ChatRecord): Promise<void> {
    if (record?.type === "ursula-part") {
      for (const joined of (this.joiner.add(record)?.value as ChatRecord[] | undefined) ?? []) await this.apply(joined)
      return
    }

    this.joiner.drop()
    if (typeof record?.type !== "string") return

    switch (record.type) {
      case "chat-heartbeat":
      case "chat-message":
      case "chat-file":
        return
      case "chat-checkpoint":
        return this.#noteCheckpoint()
      case "chat-turn":
        return this.#begin(record)
      case "chat-end":
        return record.turn === this.running?.id ? this.#end(record.status) : undefined
      case "chat-clear":
        return this.#clear()
      default:
        if (record.type === "error") this.error = String(record.errorText)
        this.#charsSinceCheckpoint += JSON.stringify(record).length
        ;(this.running?.chunks ?? this.#between).push(record)
    }
  }

  #noteCheckpoint(): void {
    for (const message of this.messages) this.#recorded.add(message)
    this.isSaved = true
    this.#charsSinceCheckpoint = 0
  }

  async #fill(): Promise<void> {
    if (this.hasEarlier && this.messages.length < this.last) await this.loadEarlier(this.last - this.messages.length)
  }

  async #begin({ turn: id, timeoutMs, message, replaces, results = [] }: TurnRecord): Promise<void> {
    await this.#end("stopped")
    await this.#addResults(results)
    if (message) await this.#ask(message, replaces)

    this.running = { id, timeoutMs, before: this.messages, chunks: [], status: "running" }
    this.turn = id
    this.status = "running"
    this.isSaved = false
  }

  async #ask(question: UIMessage, replaces: number | undefined): Promise<void> {
    let kept = this.messages.findIndex(({ id }) => id === question.id)
    if (kept >= 0 && kept === this.messages.findIndex(({ role }) => role === "user")) this.clearedQuestion = this.firstQuestion

    if (kept < 0 && replaces !== undefined) {
      const revisions = new Map([...(this.earlier.revisions ?? [])].filter(([index]) => index < replaces))
      this.earlier = replaces < this.earlier.count ? { ...this.earlier, count: replaces, revisions } : { count: replaces, tokens: 0 }
      kept = 0
    }

    this.messages = [...(kept < 0 ? this.messages : this.messages.slice(0, kept)), question]
    await this.#fill()
  }

  async #addResults(ids: string[]): Promise<void> {
    const between = this.#between.splice(0).slice(-ids.length)
    await this.reach(ids)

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

  async #clear(): Promise<void> {
    await this.#end("stopped")
    this.clearedQuestion = this.firstQuestion || this.clearedQuestion
    this.restore({ messages: [], earlier: NO_EARLIER, turn: undefined, status: undefined, next: this.next })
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
