// The backend of chats: handles the requests of pages, begins and ends turns, and keeps the attributes of the streams.

import type { UIMessage } from "ai"

import type { Ursula } from "../../client.js"
import { checkCount } from "../../read/requests.js"
import { isOneOf } from "../../transport/errors.js"
import { randomName } from "../../transport/runtime.js"
import { attributes } from "../../write/attributes.js"
import type { StoredAttributes } from "../../write/attributes.js"
import { defaultsOf, label, runLabel } from "../labels.js"
import { extendPatience, keepAlive } from "../liveness.js"
import { VALUE_LENGTH_MAX } from "../parts.js"
import { clientOf, idText, outcome, title } from "../runs.js"
import type { Client, Id } from "../runs.js"
import { Answer } from "./answer.js"
import type { Generate } from "./answer.js"
import { messagesOf } from "./assemble.js"
import { Cache } from "./cache.js"
import { clear } from "./clear.js"
import { checkMessages, importInto } from "./import.js"
import { load } from "./load.js"
import type { Log, Turn } from "./log.js"
import { PREFIX, chatStream, metadataOf, tokensOf } from "./records.js"
import type { ChatRecord, ChatStream, TurnRecord } from "./records.js"
import { earlierResults, parseRequest, toolResults } from "./requests.js"
import type { MessageRequest } from "./requests.js"
import { search } from "./search.js"
import type { ChatMatch } from "./search.js"

/** What can differ from call to call, such as for each user. */
export interface ChatOptions {
  /** The folder of the streams: `chats/` by default. */
  prefix?: string
  /** Attributes that each turn adds where they are missing, or a function that returns them for the id of a chat. */
  attributes?: object | ((id: string) => object)
  /** How many of the newest messages are read: all by default. */
  last?: number
}

export interface ChatsOptions extends ChatOptions {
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
/** A backend has at least so many messages, among which it recognises a repeated request. */
const LOADED_MIN = 10
const MATCHES = 50

/** One chat, with the options of a call. */
interface Chat {
  id: string
  stream: ChatStream
  attributes: ChatOptions["attributes"]
  last: number
}

/** Stores the questions of pages, and the answers of a model. `M` is the type of the messages. */
export class UrsulaChats<M extends UIMessage = UIMessage> {
  readonly #client: Ursula
  readonly #timeoutMs: number
  readonly #answers = new Set<Promise<void>>()
  readonly #cache = new Cache()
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
  async respond(body: unknown, generate: Generate<M>, options: ChatOptions = {}): Promise<Response> {
    const request = parseRequest(body)
    if (typeof request === "string") return refusal(400, "invalid_request", request)

    const chat = this.#chat(request.id, options)
    try {
      if (request.trigger === "stop") return Response.json({ stopped: await this.#stop(chat, request.turn) })
      if (request.trigger === "clear") return await this.clear(request.id, options).then(() => Response.json({}))
      return await this.#begin(chat, request, generate as Generate)
    } catch (error) {
      if (isOneOf(error, ["stream_gone"])) return refusal(410, "deleted", "This chat was deleted.")
      throw error
    }
  }

  /** The messages of a chat, with as much of a running answer as is stored. */
  async messages(id: Id, options: ChatOptions = {}): Promise<M[]> {
    const chat = this.#chat(id, options)
    const log = await this.#load(chat)
    const messages = log.running ? await messagesOf(log.running) : log.messages

    return structuredClone(messages.slice(-chat.last)) as M[]
  }

  /** Stops the answer of a chat, whichever process runs it. Returns whether there was one. */
  async stop(id: Id, options: ChatOptions = {}): Promise<boolean> {
    return this.#stop(this.#chat(id, options))
  }

  /** Stops the answer, removes all messages from the stream, and lets the chat begin again. */
  async clear(id: Id, options: ChatOptions = {}): Promise<void> {
    const chat = this.#chat(id, options)
    // A fork that has lost its history cannot be loaded before.
    const exists = await clear(chat.stream)
    if (exists) await this.#label(chat, await this.#load(chat))
  }

  /**
   * Stores the messages of a new chat. Returns false if the chat has them already.
   * @throws if it has other messages
   */
  async import(id: Id, messages: M[], options: ChatOptions = {}): Promise<boolean> {
    checkMessages(messages)
    if (messages.length === 0) return false

    const chat = this.#chat(id, { ...options, last: Infinity })
    const { log, isNew } = await importInto(() => load(this.#client, chat.stream, chat), messages)
    await this.#label(chat, log)
    return isNew
  }

  /**
   * Begins another chat with the messages before one, or with all finished ones. Returns its id.
   *
   * The branch is a copy, so that each of the two can be erased without the other, and has nothing that an edit has replaced.
   */
  async fork(id: Id, options: ChatOptions & { before?: string; id?: Id } = {}): Promise<string> {
    const source = this.#chat(id, { ...options, last: Infinity })
    const { title: shared } = (await attributes(source.stream)).attributes
    const { messages } = await this.#load(source)

    const end = options.before === undefined ? messages.length : messages.findIndex((message) => message.id === options.before)
    if (end < 0) throw new RangeError(`the chat ${source.id} has no message ${options.before}`)

    const branch = this.#chat(options.id ?? randomName(), options)
    if (end === 0) return branch.id

    await this.import(branch.id, messages.slice(0, end) as M[], { ...options, attributes: { title: shared, ...ownAttributes(branch) } })
    return branch.id
  }

  /** The finished messages that have a text, whatever its case: those of the latest chat first, and the newest of a chat first. */
  async search(text: string, options: { prefix?: string; limit?: number; signal?: AbortSignal } = {}): Promise<ChatMatch[]> {
    const { prefix = this.options.prefix ?? PREFIX, limit = MATCHES, signal } = options
    checkPrefix(options)
    checkCount("limit", limit, 1)

    return text === "" ? [] : search(this.#client, text, prefix, limit, signal)
  }

  /** Stops the answer, and deletes the chat. With `erase`, no disk and no backup keeps it. */
  async delete(id: Id, options: ChatOptions & { erase?: boolean } = {}): Promise<void> {
    const { stream } = this.#chat(id, options)

    await (options.erase ? this.#client.erase({ stream: stream.name }) : stream.delete())
    this.#cache.delete(stream.name)
  }

  /** Gives the messages of a chat their records, which `search` needs. Its next turn would do the same. */
  async save(id: Id, options: ChatOptions = {}): Promise<void> {
    await (await this.#load(this.#chat(id, options))).save()
  }

  /** Waits for the answers of this object. Throws the first failure to store since the last call. */
  async flush(): Promise<void> {
    while (this.#answers.size > 0) await Promise.all(this.#answers)
    const unstored = this.#unstored
    this.#unstored = undefined
    if (unstored) throw unstored.error
  }

  #chat(id: Id, options: ChatOptions): Chat {
    checkPrefix(options)
    const { prefix = this.options.prefix, attributes: own = this.options.attributes, last = this.options.last ?? Infinity } = options
    checkCount("last", last, 1)
    return { id: idText(id), stream: chatStream(this.#client, id, prefix), attributes: own, last }
  }

  async #load({ stream, last }: Chat): Promise<Log> {
    const loaded = Math.max(last, LOADED_MIN)
    const log = await load(this.#client, stream, { last: loaded, cached: this.#cache.get(stream), mayWrite: true })

    this.#cache.put(log, loaded)
    return log
  }

  async #begin(chat: Chat, request: MessageRequest, generate: Generate): Promise<Response> {
    const { message, seen, results = [] } = request
    const { length } = JSON.stringify([message, results])
    if (length > REQUEST_CHARS_MAX) return refusal(413, "body_too_large", `a request has at most 63 Mi characters, not ${length}`)

    const isEdit = message.role === "user" && (request.trigger === "regenerate-message" || typeof request.messageId === "string")
    const log = await this.#load(chat)

    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      await log.yield()
      await log.reach(results.map(({ id }) => id))
      if (isEdit) await log.reach([message.id], chat.last)

      const stored = log.messages.find(({ id }) => id === message.id)
      const turn: TurnRecord = { type: "chat-turn", turn: randomName(), timeoutMs: this.#timeoutMs }
      let chunks: ChatRecord[] = []
      let messageId = message.id

      if (message.role === "user") {
        if (stored && stored.role !== "user") return refusal(400, "invalid_request", "the question has the id of an answer")
        const latest = log.turn
        const isOutdated = (isEdit || stored !== undefined) && latest !== undefined && latest !== seen
        if (isOutdated) return refusal(409, "outdated", "the chat has changed since this question")

        await endTurn(log)
        await log.save()
        if (log.running || log.turn !== latest) continue

        messageId = randomName()
        turn.message = structuredClone(message)
        if (stored) turn.replaces = log.earlier.count + log.messages.findIndex(({ id }) => id === message.id)
      } else {
        // Each open page may send the same results. The first one continues the answer.
        const isCurrent = !log.running && log.turn === seen && stored?.role === "assistant" && stored === log.messages.at(-1)
        if (!isCurrent) return refusal(409, "outdated", "the chat has changed since this answer")
        chunks = toolResults(stored, message)
      }

      const earlier = earlierResults(log.messages.filter((other) => other !== stored), results)
      if (earlier.ids.length > 0) turn.results = earlier.ids
      if (!(await log.tryAppend([...earlier.chunks, turn, { type: "start", messageId }, ...chunks]))) continue

      // Another request can end the turn while this one looks for a lost response.
      if (log.running?.id === turn.turn) this.#start(chat, log, log.running, messageId, generate)
      return Response.json({ turn: turn.turn })
    }
    return refusal(409, "busy", "too many requests change this chat at once")
  }

  async #stop(chat: Chat, turn?: string): Promise<boolean> {
    const log = await this.#load(chat)
    const { running } = log
    if (!running || (turn ?? running.id) !== running.id) return false

    await endTurn(log)
    await log.save()
    await this.#label(chat, log)
    return running.status === "stopped"
  }

  #start(chat: Chat, log: Log, turn: Turn, messageId: string, generate: Generate): void {
    const { onError = console.error, waitUntil } = this.options
    const fail = (error: unknown): undefined => {
      this.#unstored ??= { error }
      onError(error)
    }
    const run = async () => {
      extendPatience(log.stream)
      const labelled = this.#patch(chat, log).catch(fail)
      const started = labelled.then((stored) => keepAlive(log.stream, stored?.attributes["run"], turn.timeoutMs))
      try {
        await new Answer(log, turn, messageId, chat.last, onError).run(generate).catch(async (error) => {
          fail(error)
          if (!isOneOf(error, ["stream_closed"])) return
          // The close has cancelled the timer, so the status must come from here.
          await log.catchUp()
          await log.stopOrphan()
        })
        const keepalive = await started
        // A turn that still runs was not stored, which is reported already. Its timer marks it.
        if (log.running === turn) return
        if (!log.savesLater) await log.save().catch(fail)
        await this.#label(chat, log).catch(async (error) => {
          // The turn has ended in order, although its status does not say so.
          await keepalive.cancel().catch(() => {})
          throw error
        })
        keepalive.abort()
      } finally {
        void (await started).stop()
      }
      this.#cache.put(log, Math.max(chat.last, LOADED_MIN))
    }
    const answer: Promise<void> = run()
      .catch(fail)
      .finally(() => this.#answers.delete(answer))
    this.#answers.add(answer)
    waitUntil?.(answer)
  }

  /** Sets the attributes. A late patch can overwrite that of a newer turn, so each one is checked against the stream afterwards. */
  async #label(chat: Chat, log: Log): Promise<void> {
    for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
      const { turn, status } = log
      await this.#patch(chat, log)
      await log.catchUp()
      if (log.turn === turn && log.status === status) return
    }
  }

  async #patch(chat: Chat, log: Log): Promise<StoredAttributes> {
    const { stream, messages, earlier, turn, status, error } = log
    const own = ownAttributes(chat)

    const cause = status === "failed" ? (error ?? "An error occurred.") : undefined
    const result = outcome(metadataOf(messages).at(-1)?.["model"], earlier.tokens + tokensOf(messages), cause)
    const maintained = { framework: "ai-sdk", status: status ?? null, ...runLabel(own, turn ?? null), ...result }

    return label(stream, { maintained, defaults: defaultsOf(own, log.firstQuestion), staleTitle: title(log.clearedQuestion) })
  }
}

/** A missing prefix of one user must not become the prefix of all. */
function checkPrefix(options: { prefix?: string }): void {
  if ("prefix" in options && typeof options.prefix !== "string") throw new TypeError(`a prefix is a text, not ${options.prefix}`)
}

function ownAttributes({ id, attributes: own }: Chat): object | undefined {
  return typeof own === "function" ? own(id) : own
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
