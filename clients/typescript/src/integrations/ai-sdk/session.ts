// Shows the stream of one chat in a `Chat` of the SDK: sets its messages, and gives it the chunks of each answer.
//
// The `Chat` changes its messages itself during a request, so the session changes them only between requests. It leaves them
// alone while the stream has nothing new, because they can hold results of tools that are not sent yet.

import type { UIMessage, UIMessageChunk } from "ai"

import { Feed } from "./feed.js"
import type { Shown } from "./feed.js"
import type { Log, Turn } from "./log.js"

/** A `Chat`, or what `useChat` returns. */
export interface FollowedChat<M extends UIMessage = UIMessage> {
  readonly id: string
  messages: M[]
  setMessages?(messages: M[] | ((messages: M[]) => M[])): void
  clearError?(): void
  resumeStream(): Promise<void>
  sendMessage(message: undefined, options: { metadata: unknown }): Promise<void>
}

/** The requests to the backend on behalf of one request of the `Chat`. */
export interface Backend {
  /** The message that the request carries. */
  message: UIMessage
  /** Whether that is a new question, which replaces nothing. */
  isQuestion: boolean
  /** The last turn that the page showed in an earlier session. */
  seenBefore: string | undefined
  /** Returns the id of the new turn, or nothing if the page was outdated. Only a new question can lack the log. */
  begin(seen: string | undefined, log: Log | undefined): Promise<string | undefined>
  stop(turn: string): Promise<unknown>
}

/** As the `metadata` of a request of the `Chat`, it learns whether the backend has stored that request. */
export class Receipt {
  readonly isStored = Promise.withResolvers<boolean>()
}

/** How long a stored question may take to appear in the stream. */
const QUESTION_TIMEOUT_MS = 30_000
const OUTDATED = "The chat has changed in another page. Load it again."

/** One request of the `Chat`. */
interface Request {
  /** Ends the request in this page only. */
  readonly abort: AbortController
  /** The id of its turn, once the backend has named it. */
  turn?: Promise<string | undefined>
}

export class Session {
  readonly feed: Feed
  /** Called after each change of the feed. */
  onChange: (() => void) | undefined
  /** Why the last request with a receipt, or the last stop, has failed. The `Chat` forgets that when it resumes an answer. */
  refusal: unknown
  #chat: FollowedChat | undefined
  #request: Request | undefined
  /** Requests that the `Chat` may still be working on. */
  #unsettled = 0
  /** The stored messages that the `Chat` has, and their last turn. */
  #shown: UIMessage[] | undefined
  #seen: string | undefined
  /** A running turn that the `Chat` has left. It is shown again when it ends, or when a silent one continues. */
  #left: { id: string; wasSilent: boolean } | undefined
  /** The `metadata` by which a request of the `Chat` only joins a turn. */
  #joining: { turn: Turn } | undefined
  /** Counts the ends of following. */
  #departures = 0
  /** The latest question. The next one waits for its response, so that they are stored in their order. */
  #asking: Promise<unknown> | undefined
  /** Requests that wait for the chat to load. They keep the session open. */
  #unsent = 0
  /** Whether the `Chat` has the failure of the feed as its error. */
  #showsFailure = false

  constructor(
    shown: Shown,
    private readonly onError: (error: unknown) => void,
    private readonly onClose: (seen: string | undefined) => void,
  ) {
    this.feed = new Feed(shown, () => this.#changed(), onError)
  }

  follow(chat: FollowedChat): () => void {
    if (this.#chat) throw new TypeError(`this transport follows the chat ${chat.id} already: give each Chat its own transport`)
    this.#chat = chat
    this.#shown = this.#left = undefined
    this.#showsFailure = false
    this.#show()
    let isFollowing = true
    return () => {
      if (isFollowing) this.leave()
      isFollowing = false
    }
  }

  /** Ends the request and the following, but not the answer. */
  leave(): void {
    this.#chat = undefined
    this.#departures += 1
    this.#request?.abort.abort()
    this.#show()
  }

  /** Puts earlier messages before those of the `Chat`. That is safe during a request, which finds its answer by its id. */
  loadEarlier(): Promise<void> {
    return this.feed.loadEarlier((earlier, before) => {
      if (this.#shown === before) this.#shown = this.feed.log!.messages
      this.#changeMessages((messages) => [...earlier, ...messages])
    })
  }

  send(backend: Backend, metadata: unknown, signal: AbortSignal | undefined): Promise<ReadableStream<UIMessageChunk>> {
    const joined = metadata === this.#joining ? this.#joining?.turn : undefined
    this.#joining = undefined
    return this.#serve(backend, signal, async (request) => {
      if (joined) {
        this.#setMessages(joined.before)
        return joined
      }
      const { abort } = request
      const begun = (request.turn = backend.isQuestion ? this.#ask(backend) : this.#begin(backend))
      this.refusal = undefined
      if (metadata instanceof Receipt) metadata.isStored.resolve(this.#confirm(begun, backend))

      const id = await Promise.race([begun, this.feed.until(() => false, abort.signal)]).catch((error) => {
        if (abort.signal.aborted) this.#reportLoss(begun, backend)
        throw error
      })
      if (id === undefined && !this.#chat && backend.message.role === "user") throw new Error(OUTDATED)

      const turn = id === undefined ? undefined : await this.#awaitTurn(id, backend, abort)
      if (!turn) {
        this.#shown = undefined
        // The `Chat` ends such a request without an error, and without another automatic one.
        throw new DOMException("the chat has continued", "AbortError")
      }

      // The chat may have had messages that this page has not shown yet.
      if (turn.before.at(-1)?.role === "user") this.#setMessages(turn.before)
      return turn
    }) as Promise<ReadableStream<UIMessageChunk>>
  }

  #ask(backend: Backend): Promise<string | undefined> {
    const begun = this.#asking ? this.#asking.then(() => this.#begin(backend)) : this.#begin(backend)

    const end = () => {
      if (this.#asking === asking) this.#asking = undefined
    }
    const asking: Promise<void> = begun.then(end, end)
    this.#asking = asking
    return begun
  }

  /** Sends a request, also if the page leaves meanwhile. Only a change of stored messages waits for the chat to load. */
  async #begin(backend: Backend): Promise<string | undefined> {
    const feed = this.feed
    if (feed.failure !== undefined) throw feed.failure

    const begin = (log: Log | undefined) => backend.begin(log ? (this.#seen ?? assumeSeen(backend, log)) : backend.seenBefore, log)
    if (backend.isQuestion) return begin(feed.log)

    this.#unsent += 1
    try {
      await feed.until(() => feed.log, new AbortController().signal)
      return begin(feed.log)
    } finally {
      this.#afterTask(() => void (this.#unsent -= 1))
    }
  }

  /** Whether a request was stored. If not, the `Chat` loses its question, which the page still has in its box. */
  async #confirm(begun: Promise<string | undefined>, { message, isQuestion }: Backend): Promise<boolean> {
    let refusal: unknown
    const turn = await begun.catch((error) => void (refusal = error))
    const isThis = ({ id }: UIMessage) => id === message.id
    // Only the response may have been lost.
    if (turn !== undefined || (isQuestion && this.feed.log?.messages.some(isThis))) return true

    if (isQuestion) this.#changeMessages((messages) => messages.filter((other) => !isThis(other)))
    else this.#shown = undefined

    this.refusal = refusal
    this.#changed()
    return false
  }

  /** Reports a request that is refused after the `Chat` has stopped waiting for it. */
  #reportLoss(begun: Promise<string | undefined>, { message }: Backend): void {
    begun.then((id) => id === undefined && message.role === "user" && this.onError(new Error(OUTDATED)), this.onError)
  }

  /** Nothing if the turn has ended before the chat was loaded, so that the page has read no chunk of it. */
  async #awaitTurn(id: string, { message, isQuestion }: Backend, abort: AbortController): Promise<Turn | undefined> {
    const feed = this.feed
    await feed.until(() => feed.log, abort.signal)

    const find = () => feed.recent.findLast((turn) => turn.id === id)
    const isStored = () => isQuestion && feed.log!.messages.some((stored) => stored.id === message.id)
    const lost = new Error("The question is not in the stream of this page. Compare its address, prefix and token with the backend's.")
    const timer = setTimeout(() => abort.abort(lost), QUESTION_TIMEOUT_MS)
    await feed.until(() => find() || isStored(), abort.signal).finally(() => clearTimeout(timer))
    return find()
  }

  resume(backend: Pick<Backend, "stop">, signal: AbortSignal | undefined): Promise<ReadableStream<UIMessageChunk> | null> {
    return this.#serve(backend, signal, async ({ abort }) => {
      await this.feed.until(() => this.feed.log, abort.signal)
      const turn = this.feed.log?.running
      // A resumed answer begins empty, so `#show` joins one that continues.
      if (turn?.before.at(-1)?.role === "assistant") return (this.#left = undefined)
      if (turn) this.#setMessages(turn.before)
      return turn
    })
  }

  /** Runs a request of the `Chat`, in place of the one before. Returns the chunks of the turn that `find` returns. */
  async #serve(
    backend: Pick<Backend, "stop">,
    signal: AbortSignal | undefined,
    find: (request: Request) => Promise<Turn | undefined>,
  ): Promise<ReadableStream<UIMessageChunk> | null> {
    this.#request?.abort.abort()
    const request: Request = (this.#request = { abort: new AbortController() })
    const departures = this.#departures
    const stop = () => {
      request.abort.abort()
      // The SDK also aborts when a component unmounts, and when a resume replaces a request. Both show by the next task.
      this.#afterTask(async () => {
        if (this.#departures !== departures) return
        const id = await request.turn?.catch(() => undefined)
        if (id === undefined || (await this.#request?.turn?.catch(() => undefined)) === id) return
        this.#left = { id, wasSilent: false }
        backend.stop(id).catch((error) => {
          this.#left = undefined
          this.refusal = error
          this.#changed()
          this.onError(error)
        })
      })
    }
    let isSettled = false
    const settle = () => {
      if (isSettled) return
      isSettled = true
      signal?.removeEventListener("abort", stop)
      request.abort.abort()
      if (this.#request === request) this.#request = undefined
      this.#afterTask(() => void (this.#unsettled -= 1))
    }
    this.#unsettled += 1
    if (signal?.aborted) stop()
    signal?.addEventListener("abort", stop)
    try {
      const turn = await find(request)
      if (turn) {
        request.turn = Promise.resolve(turn.id)
        return this.#chunks(turn, request.abort.signal, settle)
      }
    } catch (error) {
      settle()
      throw error
    }
    settle()
    return null
  }

  /** Gives out a chunk only when the `Chat` has handled the one before, so that it has nothing left to do after `settle`. */
  #chunks(turn: Turn, signal: AbortSignal, settle: () => void): ReadableStream<UIMessageChunk> {
    const feed = this.feed
    this.#shown = this.#left = undefined
    this.#seen = turn.id
    let read = 0
    const isGone = () => feed.log?.running !== turn
    const pull = async (out: ReadableStreamDefaultController<UIMessageChunk>) => {
      await feed.until(() => read < turn.chunks.length || isGone() || feed.isSilent, signal)
      const chunk = turn.chunks[read++]
      if (chunk) return out.enqueue(structuredClone(chunk))
      if (!isGone()) {
        this.#left = { id: turn.id, wasSilent: true }
        throw new Error("The answer was interrupted: its backend does not respond.")
      }
      // After a normal end, `sendAutomaticallyWhen` could continue what a user has stopped.
      if (turn.status !== "done") throw new DOMException("the answer was stopped", "AbortError")
      this.#shown = turn.after
      out.close()
      settle()
    }
    const fail = (error: unknown) => {
      settle()
      throw error
    }
    const cancel = () => {
      // The `Chat` has given up at an error chunk, or in a callback. A replay would end the same way.
      if (!signal.aborted) this.#left = { id: turn.id, wasSilent: false }
      settle()
    }
    // The `Chat` does not read while it waits for `onToolCall`, and a request that it has left must still end.
    signal.addEventListener("abort", settle)
    return new ReadableStream({ pull: (out) => pull(out).catch(fail), cancel }, { highWaterMark: 0 })
  }

  /** Runs a step when the `Chat` has reacted to the end of a request, and shows nothing new before the step has ended. */
  #afterTask(step: () => void | Promise<void>): void {
    this.#unsettled += 1
    setTimeout(async () => {
      await step()
      this.#unsettled -= 1
      this.#show()
    })
  }

  #changed(): void {
    this.#show()
    this.onChange?.()
  }

  /** Brings the `Chat` up to date, if it has no request. Closes the session if it has no use any more. */
  #show(): void {
    if (this.#unsettled > 0) return
    const chat = this.#chat
    const { log, isSilent, failure } = this.feed
    if (!chat) {
      if (this.#unsent > 0) return
      this.feed.close()
      return this.onClose(this.#seen)
    }

    this.#showFailure(chat, failure !== undefined)
    if (!log || failure !== undefined) return

    const turn = log.running
    if (!turn) {
      if (this.#shown === log.messages) return
      this.#shown = log.messages
      this.#seen = log.turn
      return this.#setMessages(log.messages)
    }
    if (this.#left?.id === turn.id && (isSilent || !this.#left.wasSilent)) return
    if (turn.before.at(-1)?.role !== "assistant") return void chat.resumeStream().catch(this.onError)
    // Only `sendMessage` makes the `Chat` add chunks to an answer. It would choose an earlier one with an unsent approval.
    this.#setMessages(turn.before.slice(-1))
    this.#joining = { turn }
    chat.sendMessage(undefined, { metadata: this.#joining }).catch(this.onError)
  }

  /** Only a request can give the `Chat` an error, so this one fails with that of the feed. */
  #showFailure(chat: FollowedChat, hasFailed: boolean): void {
    if (hasFailed === this.#showsFailure) return
    this.#showsFailure = hasFailed

    if (hasFailed) chat.resumeStream().catch(this.onError)
    else chat.clearError?.()
  }

  #setMessages(messages: UIMessage[]): void {
    if (this.#chat?.setMessages) this.#chat.setMessages(messages)
    else if (this.#chat) this.#chat.messages = messages
  }

  /** What `useChat` returns has only the messages of one render. */
  #changeMessages(change: (messages: UIMessage[]) => UIMessage[]): void {
    if (this.#chat?.setMessages) this.#chat.setMessages(change)
    else if (this.#chat) this.#chat.messages = change(this.#chat.messages)
  }
}

/** The last turn of a page that this session has shown nothing. If that is unknown, the page may change only the latest turn. */
function assumeSeen({ message, seenBefore }: Backend, { messages, turn }: Log): string | undefined {
  if (message.role !== "user") return turn
  const isEarlier = messages.filter(({ role }) => role === "user").slice(0, -1).some(({ id }) => id === message.id)
  return seenBefore ?? (isEarlier ? undefined : turn)
}
