// The backend of chats: handles the requests of pages, begins and ends turns, and keeps the attributes of the streams.

import type { UIMessage } from "ai"

import type { Ursula } from "../../client.js"
import { isOneOf } from "../../transport/errors.js"
import { randomName } from "../../transport/runtime.js"
import type { StoredAttributes } from "../../write/attributes.js"
import { defaultsOf, label, runLabel } from "../labels.js"
import { extendPatience, keepAlive } from "../liveness.js"
import { VALUE_LENGTH_MAX } from "../parts.js"
import { clientOf, idText, outcome, sum, title } from "../runs.js"
import type { Client, Id } from "../runs.js"
import { Answer } from "./answer.js"
import type { Generate } from "./answer.js"
import { messagesOf } from "./assemble.js"
import { clear } from "./clear.js"
import { Log, chatStream, firstQuestion } from "./log.js"
import type { ChatRecord, Turn } from "./log.js"
import { earlierResults, parseRequest, toolResults } from "./requests.js"

export interface ChatsOptions {
  /** The folder of the streams: `chats/` by default. */
  prefix?: string
  /** Attributes that each turn adds where they are missing, or a function that returns them for the id of a chat. */
  attributes?: object | ((id: string) => object)
  /** Pages give up an answer after this time without a sign of life from its backend: 15000 by default. */
  timeoutMs?: number
  /** Gets the errors that happen after the response: `console.error` by default. */
  onError?: (error: unknown) => void
  /** Gets a promise for the end of each answer, for platforms that freeze a function after its response. */
  waitUntil?: (answer: Promise<void>) => void
}

const ATTEMPTS_MAX = 20
/** The records of a request are a little longer than it. */
const REQUEST_CHARS_MAX = VALUE_LENGTH_MAX - (1 << 20)
const TIMEOUT_MS_MAX = 2 ** 31 - 1

/** Stores the questions of pages, and the answers of a model. `M` is the type of the messages. */
export class UrsulaChats<M extends UIMessage = UIMessage> {
  readonly #client: Ursula
  readonly #timeoutMs: number
  readonly #answers = new Set<Promise<void>>()
  #unstored: { error: unknown } | undefined

  constructor(
    client: Client,
    private readonly options: ChatsOptions = {},
  ) {
    this.#client = clientOf(client)
    this.#timeoutMs = options.timeoutMs ?? 15_000
    if (!(this.#timeoutMs > 0 && this.#timeoutMs <= TIMEOUT_MS_MAX)) throw new RangeError(`timeoutMs is from 1 to ${TIMEOUT_MS_MAX}`)
  }

  /**
   * Handles the JSON body of a request of the transport. Resolves when the question is stored; the answer continues.
   * @throws if the question was not stored
   */
  async respond(body: unknown, generate: Generate<M>): Promise<Response> {
    const request = parseRequest(body)
    if (typeof request === "string") return refusal(400, "invalid_request", request)
    if (request.trigger === "stop") return Response.json({ stopped: await this.#stop(request.id, request.turn) })
    if (request.trigger === "clear") return this.clear(request.id).then(() => Response.json({}))
    const { id, message, seen, results } = request
    const { length } = JSON.stringify([message, results])
    if (length > REQUEST_CHARS_MAX) return refusal(413, "body_too_large", `a request has at most 63 Mi characters, not ${length}`)
    const log = await this.#load(id)
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      await log.yield()
      const turn = { type: "chat-turn", turn: randomName(), timeoutMs: this.#timeoutMs } as const
      const stored = log.messages.find(({ id }) => id === message.id)
      let chunks: ChatRecord[] = []
      let messageId = message.id
      if (message.role === "user") {
        if (stored && stored.role !== "user") return refusal(400, "invalid_request", "the question has the id of an answer")
        const latest = log.turn
        const replaces = stored !== undefined || request.trigger === "regenerate-message" || typeof request.messageId === "string"
        if (replaces && latest !== undefined && latest !== seen) return refusal(409, "outdated", "the chat has changed since this question")
        messageId = randomName()
        await endTurn(log)
        if (log.running || log.turn !== latest) continue
      } else {
        // Each open page may send the same results. The first one continues the answer.
        const isCurrent = !log.running && log.turn === seen && stored?.role === "assistant" && stored === log.messages.at(-1)
        if (!isCurrent) return refusal(409, "outdated", "the chat has changed since this answer")
        chunks = toolResults(stored, message)
      }
      const earlier = earlierResults(log.messages.filter((other) => other !== stored), results)
      const begin = { ...turn, ...(message.role === "user" && { message }), ...(earlier.ids.length > 0 && { results: earlier.ids }) }
      const records: ChatRecord[] = [...earlier.chunks, begin, { type: "start", messageId }, ...chunks]
      if (!(await log.tryAppend(records))) continue
      // Another request can end the turn while this one looks for a lost response.
      if (log.running?.id === turn.turn) this.#start(id, log, log.running, messageId, generate as Generate)
      return Response.json({ turn: turn.turn })
    }
    return refusal(409, "busy", "too many requests change this chat at once")
  }

  /** The messages of a chat, with as much of a running answer as is stored. */
  async messages(id: Id): Promise<M[]> {
    const log = await this.#load(id)
    return (log.running ? await messagesOf(log.running) : log.messages) as M[]
  }

  /** Stops the answer of a chat, whichever process runs it. Returns whether there was one. */
  stop(id: Id): Promise<boolean> {
    return this.#stop(id)
  }

  /** Stops the answer, removes all messages from the stream, and lets the chat begin again. */
  async clear(id: Id): Promise<void> {
    // A fork that has lost its history cannot be loaded before.
    const exists = await clear(chatStream(this.#client, id, this.options.prefix))
    if (exists) await this.#label(id, await this.#load(id))
  }

  /** Waits for the answers of this object. Throws the first failure to store since the last call. */
  async flush(): Promise<void> {
    while (this.#answers.size > 0) await Promise.all(this.#answers)
    const unstored = this.#unstored
    this.#unstored = undefined
    if (unstored) throw unstored.error
  }

  async #load(id: Id): Promise<Log> {
    const log = await Log.load(this.#client, chatStream(this.#client, id, this.options.prefix))
    await log.keepInherited()
    return log
  }

  async #stop(id: Id, turn?: string): Promise<boolean> {
    const log = await this.#load(id)
    const { running } = log
    if (!running || (turn ?? running.id) !== running.id) return false
    await endTurn(log)
    await this.#label(id, log)
    return running.status === "stopped"
  }

  #start(id: string, log: Log, turn: Turn, messageId: string, generate: Generate): void {
    const { onError = console.error, waitUntil } = this.options
    const fail = (error: unknown): undefined => {
      this.#unstored ??= { error }
      onError(error)
    }
    const run = async () => {
      extendPatience(log.stream)
      const labelled = this.#patch(id, log).catch(fail)
      const started = labelled.then((stored) => keepAlive(log.stream, stored?.attributes["run"], turn.timeoutMs))
      try {
        await new Answer(log, turn, messageId, onError).run(generate).catch(async (error) => {
          fail(error)
          if (!isOneOf(error, ["stream_closed"])) return
          // The close has cancelled the timer, so the status must come from here.
          await log.catchUp()
          await log.stopOrphan()
        })
        const keepalive = await started
        // A turn that still runs was not stored, which is reported already. Its timer marks it.
        if (log.running === turn) return
        await this.#label(id, log).catch(async (error) => {
          // The turn has ended in order, although its status does not say so.
          await keepalive.cancel().catch(() => {})
          throw error
        })
        keepalive.abort()
      } finally {
        void (await started).stop()
      }
      await log.save()
    }
    const answer: Promise<void> = run()
      .catch(fail)
      .finally(() => this.#answers.delete(answer))
    this.#answers.add(answer)
    waitUntil?.(answer)
  }

  /** Sets the attributes. A late patch can overwrite that of a newer turn, so each one is checked against the stream afterwards. */
  async #label(id: Id, log: Log): Promise<void> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const { turn, status } = log
      await this.#patch(id, log)
      await log.catchUp()
      if (log.turn === turn && log.status === status) return
    }
  }

  async #patch(id: Id, { stream, messages, turn, status, error, clearedQuestion }: Log): Promise<StoredAttributes> {
    const own = typeof this.options.attributes === "function" ? this.options.attributes(idText(id)) : this.options.attributes
    // The chunks have the model and the tokens only if the program adds them as metadata.
    const metadata = messages.flatMap(({ role, metadata }) => (role === "assistant" ? [Object(metadata)] : []))
    const tokens = metadata.map(({ totalUsage, usage }) => totalUsage ?? usage).flatMap((used) => [used?.inputTokens, used?.outputTokens])
    const cause = status === "failed" ? (error ?? "An error occurred.") : undefined
    const result = outcome(metadata.at(-1)?.model, sum(tokens), cause)
    const maintained = { framework: "ai-sdk", status: status ?? null, ...runLabel(own, turn ?? null), ...result }
    const defaults = defaultsOf(own, firstQuestion(messages))
    return label(stream, { maintained, defaults, staleTitle: title(clearedQuestion) })
  }
}

/** Ends the running turn. The append has no condition, which a busy backend would always break. */
async function endTurn(log: Log): Promise<void> {
  if (!log.running) return
  await log.stream.append({ type: "chat-end", turn: log.running.id, status: "stopped" })
  await log.catchUp()
}

function refusal(status: number, code: string, message: string): Response {
  return Response.json({ error: { code, message } }, { status })
}
