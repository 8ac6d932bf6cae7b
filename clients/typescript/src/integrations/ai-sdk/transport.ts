// The transport of a page: sends questions and stops to the backend, and reads everything else from the stream of the chat.

import type { ChatRequestOptions, ChatTransport, UIMessage, UIMessageChunk } from "ai"

import type { Ursula } from "../../client.js"
import { checkCount } from "../../read/requests.js"
import { toJson } from "../../transport/json.js"
import { clientOf, idText } from "../runs.js"
import type { Client, Id } from "../runs.js"
import type { Log } from "./log.js"
import { chatStream } from "./records.js"
import { unsent } from "./requests.js"
import type { ChatRequest } from "./requests.js"
import { Session } from "./session.js"
import type { Backend, FollowedChat } from "./session.js"
import { ChatStore } from "./store.js"
import type { ChatViewOptions } from "./store.js"

type Resolvable<T> = T | (() => T | PromiseLike<T>)

export interface TransportOptions {
  /** The URL of the backend: `/api/chat` by default. */
  api?: string
  /** The folder of the streams, as in the backend: `chats/` by default. */
  prefix?: string
  /** How many messages a chat loads at first, and with each `loadEarlier`: all by default. */
  last?: number
  /** Headers of each request to the backend. */
  headers?: Resolvable<Record<string, string> | Headers>
  /** More fields in the body of each request to the backend. */
  body?: Resolvable<object>
  credentials?: RequestCredentials
  /** Sends the requests to the backend. */
  fetch?: typeof fetch
  /** Gets the failures to read a chat, to stop an answer, or to send a question of a chat that was left: `console.error` by default. */
  onError?: (error: unknown) => void
}

const SEEN_CHATS_MAX = 1000

/** A transport for `useChat` and `Chat` whose backend is `UrsulaChats`. `M` is the type of the messages. */
export class UrsulaChatTransport<M extends UIMessage = UIMessage> implements ChatTransport<M> {
  readonly resumeStreamIsReplay = true
  readonly #client: Ursula
  readonly #sessions = new Map<string, Session>()
  /** The last turn that the page has shown, of the chats whose sessions have ended last. */
  readonly #seen = new Map<string, string>()

  constructor(
    client: Client,
    private readonly options: TransportOptions = {},
  ) {
    this.#client = clientOf(client)
    checkCount("last", options.last ?? Infinity, 1)
  }

  /** Shows the stored messages in a chat, and all that other pages add. Returns a function that ends this, but not the answer. */
  follow(chat: FollowedChat<M>): () => void {
    return this.#session(idText(chat.id)).follow(chat as unknown as FollowedChat)
  }

  /** Adds earlier messages to a followed chat. Returns whether there are more. */
  async loadEarlier(id: Id): Promise<boolean> {
    const session = this.#sessions.get(idText(id))
    if (!session) throw new TypeError(`this transport does not follow the chat ${idText(id)}`)

    await session.loadEarlier()
    return session.feed.log?.hasEarlier ?? true
  }

  /** What `useUrsulaChat` shows. It is here so that `ursula-client/react` needs no AI SDK. */
  store({ id, last = this.options.last, ...init }: ChatViewOptions<M>): ChatStore<M> {
    const own = new UrsulaChatTransport<M>(this.#client, { ...this.options, last })
    return new ChatStore({ ...init, id: idText(id), transport: own }, () => own.#session(idText(id)), () => own.clear(id))
  }

  /** Stops the answer of a chat, and empties the chat in all pages. */
  async clear(id: Id, options: ChatRequestOptions = {}): Promise<void> {
    await this.#post({ id: idText(id), trigger: "clear" }, options)
  }

  /** Ends all following and reading. Answers continue. */
  close(): void {
    for (const session of this.#sessions.values()) session.leave()
  }

  async sendMessages(options: Parameters<ChatTransport<M>["sendMessages"]>[0]): Promise<ReadableStream<UIMessageChunk>> {
    const { trigger, messages, messageId, metadata, abortSignal } = options
    const id = idText(options.chatId)
    const [earlier, message] = [messages.slice(0, -1), messages.at(-1)]
    if (!message) throw new TypeError("the chat has no message to send")
    const begin = async (seen: string | undefined, log: Log | undefined) => {
      const running = log?.running?.chunks.find((chunk) => chunk.type === "start")?.messageId
      const results = unsent(earlier, log?.messages, running)
      return (await this.#post({ id, trigger, message, messageId, seen, results }, options)).turn
    }
    const isQuestion = trigger === "submit-message" && message.role === "user" && messageId === undefined
    const backend = { message, isQuestion, seenBefore: this.#seen.get(id), begin, stop: this.#stopper(id, options) }
    return this.#session(id).send(backend, metadata, abortSignal)
  }

  reconnectToStream(options: Parameters<ChatTransport<M>["reconnectToStream"]>[0]): Promise<ReadableStream<UIMessageChunk> | null> {
    const id = idText(options.chatId)
    return this.#session(id).resume({ stop: this.#stopper(id, options) }, options.abortSignal)
  }

  #stopper(id: string, options: ChatRequestOptions): Backend["stop"] {
    return (turn) => this.#post({ id, trigger: "stop", turn }, options)
  }

  #session(id: string): Session {
    const { prefix, last = Infinity, onError = console.error } = this.options
    const shown = { client: this.#client, name: chatStream(this.#client, id, prefix).name, last }
    const session = this.#sessions.get(id) ?? new Session(shown, onError, (seen) => this.#closed(id, seen))
    this.#sessions.set(id, session)
    return session
  }

  #closed(id: string, seen: string | undefined): void {
    this.#sessions.delete(id)
    if (seen === undefined) return
    this.#seen.delete(id)
    this.#seen.set(id, seen)
    if (this.#seen.size > SEEN_CHATS_MAX) this.#seen.delete(this.#seen.keys().next().value!)
  }

  /** The request has no signal: a page that stops early still needs the id of the turn. */
  async #post(request: ChatRequest, more: ChatRequestOptions): Promise<{ turn?: string }> {
    const { api = "/api/chat", credentials, fetch: send = fetch } = this.options
    const headers = new Headers(await resolve(this.options.headers))
    new Headers(more.headers).forEach((value, name) => headers.set(name, value))
    headers.set("content-type", "application/json")
    const body = toJson({ ...(await resolve(this.options.body)), ...more.body, ...request }, false)
    const response = await send(api, { method: "POST", headers, body, credentials })
    const text = await response.text()
    const result = parse(text)
    if (response.status === 409 && result?.error?.code === "outdated") return {}
    if (!response.ok) throw new Error(result?.error?.message ?? (text || `The backend has responded with ${response.status}.`))
    if (answers(request, result)) return result

    const source = response.redirected ? `${api} redirects to ${response.url.split("?")[0]}, which` : api
    throw new Error(`${source} does not return the response of \`UrsulaChats.respond\`.`)
  }
}

/** A login page can be a success, too. So can the GET that `fetch` sends after some redirects. */
function answers({ trigger }: ChatRequest, result: any): boolean {
  if (trigger === "clear") return JSON.stringify(result) === "{}"
  if (trigger === "stop") return typeof result?.stopped === "boolean"
  return typeof result?.turn === "string"
}

async function resolve<T extends object>(value: Resolvable<T> | undefined): Promise<T | undefined> {
  return typeof value === "function" ? value() : value
}

function parse(text: string): any {
  try {
    return JSON.parse(text)
  } catch {
    return undefined
  }
}
