// Runs the model for one turn and stores its chunks, until the answer is complete or another record has ended the turn.

import type { UIMessage, UIMessageChunk } from "ai"

import { follow } from "../../read/filtered.js"
import { JSON_TYPE } from "../../transport/content.js"
import { toJson } from "../../transport/json.js"
import { Encoder } from "../../write/encode.js"
import { Recorder } from "../recorder.js"
import { messagesOf } from "./assemble.js"
import type { Log, Turn } from "./log.js"
import type { ChatRecord } from "./records.js"

export interface GenerateOptions<M extends UIMessage = UIMessage> {
  /** The stored messages of the chat, or the `last` of them. The last one is the question, or the answer that continues. */
  messages: M[]
  /** Pass it to the model. It aborts when the answer is stopped, or cannot be stored. */
  abortSignal: AbortSignal
}

/** Calls the model, and returns the chunks of its answer. */
export type Generate<M extends UIMessage = UIMessage> = (
  options: GenerateOptions<M>,
) => ReadableStream<UIMessageChunk> | PromiseLike<ReadableStream<UIMessageChunk>>

/** Backends and pages hold the chunks of a running answer in memory. */
const ANSWER_CHARS_MAX = 64 << 20
const HEARTBEAT: ChatRecord = { type: "chat-heartbeat" }
/** The text of an exception is for the operator, not for pages. */
const FAILURE: UIMessageChunk = { type: "error", errorText: "An error occurred." }
const ENCODER = new Encoder(JSON_TYPE, false)

export class Answer {
  readonly #abort = new AbortController()
  readonly #recorder: Recorder<ChatRecord>
  readonly #ended = Promise.withResolvers<void>()
  /** Why a chunk could not be stored, although the turn could end. */
  #refused: { error: unknown } | undefined

  constructor(
    private readonly log: Log,
    private readonly turn: Turn,
    private readonly messageId: string,
    /** The most messages that the model gets. */
    private readonly last: number,
    private readonly report: (error: unknown) => void,
  ) {
    this.#recorder = new Recorder({ store: (records) => this.#store(records), heartbeat: HEARTBEAT, timeoutMs: turn.timeoutMs })

    const { signal } = this.#recorder.stopped
    signal.addEventListener("abort", () => this.#ended.reject(signal.reason))
  }

  /** Resolves when the turn has ended. Rejects if the answer was not stored. */
  async run(generate: Generate): Promise<void> {
    const { stopped } = this.#recorder
    // With a heartbeat, the writer meets the same error, or the clear whose trim has overtaken the watch.
    this.#watch(stopped.signal).catch(() => this.#recorder.push(HEARTBEAT))
    void this.#generate(generate)
    try {
      await this.#ended.promise
    } catch (error) {
      this.#abort.abort(error)
      // If only these chunks were refused, pages need not wait for the timeout.
      if (this.log.running === this.turn) await this.log.tryAppend([FAILURE, this.#end("failed")]).catch(() => {})
      throw error
    } finally {
      stopped.abort()
      if (this.turn.status === "stopped") this.#abort.abort()
    }
    if (this.#refused) throw this.#refused.error
  }

  /** Aborts a silent model at once when any process ends the turn. */
  async #watch(signal: AbortSignal): Promise<void> {
    const where = "/type==[chat-end,chat-clear]"
    for await (const { data } of follow(this.log.stream, { from: this.log.next, where, signal })) {
      if (data.type === "chat-clear" || (data.type === "chat-end" && data.turn === this.turn.id)) {
        // The heartbeat conflicts, so the writer reads the end.
        return this.#recorder.push(HEARTBEAT)
      }
    }
  }

  async #generate(generate: Generate): Promise<void> {
    const { signal } = this.#abort
    let status: "done" | "failed" | "stopped" = "done"
    let chars = 0
    const chunks = [...this.turn.chunks]
    try {
      const messages = this.turn.before.at(-1)?.role === "assistant" ? await messagesOf(this.turn) : this.turn.before
      const reader = (await generate({ messages: structuredClone(this.#newest(messages)), abortSignal: signal })).getReader()
      const cancel = () => void reader.cancel(signal.reason).catch(() => {})
      if (signal.aborted) cancel()
      signal.addEventListener("abort", cancel)
      for (let { value: chunk, done } = await reader.read(); !done; { value: chunk, done } = await reader.read()) {
        if (typeof chunk?.type !== "string" || /^(chat|ursula)-/.test(chunk.type)) throw new TypeError("expected a chunk of a UI message")
        const stored = chunk.type === "start" ? { ...chunk, messageId: this.messageId } : chunk
        const json = toJson(stored, false)
        if ((chars += json.length) > ANSWER_CHARS_MAX) throw new RangeError(`an answer has at most ${ANSWER_CHARS_MAX} characters`)
        if (chunk.type === "error") status = "failed"
        if (chunk.type === "abort" && status === "done") status = "stopped"
        if (chunk.type === "start" && chunk.messageMetadata === undefined) continue

        this.#check(stored)
        chunks.push(...(this.#recorder.pushJson(json) as UIMessageChunk[]))
        await this.#recorder.ready()
      }
      if (status !== "failed" && !signal.aborted) await assertAssembles({ ...this.turn, chunks })
      this.#recorder.push(this.#end(status))
    } catch (error) {
      if (signal.aborted) return
      this.#abort.abort(error)
      if (!this.#refused) this.report(error)
      this.#recorder.push(FAILURE, this.#end("failed"))
    }
  }

  /** Models refuse a conversation that begins with an answer, so a part of one begins with a question. */
  #newest(messages: UIMessage[]): UIMessage[] {
    const newest = messages.slice(-this.last)
    if (newest.length === messages.length && !this.log.hasEarlier) return messages

    return newest.slice(Math.max(0, newest.findIndex(({ role }) => role === "user")))
  }

  /** A chunk that no append can hold must not take the others of its batch with it. */
  #check(chunk: UIMessageChunk): void {
    try {
      ENCODER.one(chunk)
    } catch (error) {
      this.#refused = { error }
      throw error
    }
  }

  /** Repeats an append after each conflict, unless the other record has ended the turn. */
  async #store(records: ChatRecord[]): Promise<void> {
    const { log, turn } = this
    while (log.running === turn) {
      if (await log.tryAppend(records)) break
    }

    if (log.running !== turn) this.#ended.resolve()
  }

  #end(status: "done" | "failed" | "stopped"): ChatRecord {
    return { type: "chat-end", turn: this.turn.id, status }
  }
}

/** Throws if the SDK gives up at a chunk, such as a delta without its start. Readers lose all that follows it. */
async function assertAssembles(turn: Turn): Promise<void> {
  const errors: unknown[] = []
  await messagesOf(turn, (error) => errors.push(error))
  if (errors.length > 0) throw errors[0]
}
