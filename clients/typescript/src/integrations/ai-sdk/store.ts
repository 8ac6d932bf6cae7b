// One chat as a page shows it: a chat of the SDK that follows its stream, with what that class cannot say.

import { AbstractChat, getToolName, isToolUIPart } from "ai"
import type { ChatInit, ChatState, ChatStatus, UIMessage } from "ai"

import type { Id } from "../runs.js"
import { Store } from "../react/store.js"
import type { Progress } from "../react/store.js"
import { Receipt } from "./session.js"
import type { Session } from "./session.js"

const CALLBACKS = ["onToolCall", "onData", "onFinish", "onError", "sendAutomaticallyWhen"] as const

type Callbacks<M extends UIMessage> = Pick<ChatInit<M>, (typeof CALLBACKS)[number]>

export interface ChatViewOptions<M extends UIMessage = UIMessage>
  extends Callbacks<M>, Pick<ChatInit<M>, "messageMetadataSchema" | "dataPartSchemas" | "generateId"> {
  id: Id
  /** How many messages it loads at first, and with each `loadEarlier`: by default as its transport says. */
  last?: number
}

/** What `useUrsulaChat` returns. */
export type ChatView<M extends UIMessage = UIMessage> = Progress & Content<M>

interface Content<M extends UIMessage>
  extends Pick<AbstractChat<M>, "regenerate" | "stop" | "clearError" | "addToolOutput" | "addToolApprovalResponse"> {
  id: string
  messages: M[]
  status: ChatStatus
  hasEarlier: boolean
  isDeleted: boolean
  /** Resolves with true when the question is stored, and with false if it is not. The answer goes on. */
  sendMessage(...request: Parameters<AbstractChat<M>["sendMessage"]>): Promise<boolean>
  loadEarlier(): Promise<void>
  clear(): Promise<void>
}

class Chat<M extends UIMessage> extends AbstractChat<M> {}

export class ChatStore<M extends UIMessage> extends Store<Content<M>> {
  readonly #chat: Chat<M>
  /** The latest options of each component. */
  readonly #users = new Set<{ current: Callbacks<M> }>()
  #session: Session | undefined
  #loadingEarlier: Promise<void> | undefined
  #earlierError: unknown

  constructor(
    init: ChatInit<M>,
    private readonly openSession: () => Session,
    private readonly clear: () => Promise<void>,
  ) {
    super()
    const callbacks = Object.fromEntries(CALLBACKS.map((name) => [name, (argument: never) => this.#callback(name)?.(argument)]))
    this.#chat = new Chat({ ...init, ...callbacks, state: observedState<M>(() => this.changed()) })
  }

  /** Lets the chat call the callbacks of a component. Returns a function that ends this. */
  use(options: { current: Callbacks<M> }): () => void {
    this.#users.add(options)
    return () => void this.#users.delete(options)
  }

  protected override async run(signal: AbortSignal): Promise<void> {
    const session = (this.#session = this.openSession())
    let isLoaded = false

    session.onChange = () => {
      const { log } = session.feed
      if (log && !isLoaded && !log.running) this.#callWaitingTools(log.messages.at(-1))

      isLoaded ||= log !== undefined
      this.changed()
    }

    signal.addEventListener("abort", session.follow(this.#chat))
  }

  protected override progress(): Progress {
    const feed = this.#session?.feed
    const failure = feed?.failure ?? feed?.connection.error
    const error = (failure ?? this.#earlierError ?? this.#chat.error ?? this.#session?.refusal) as Error | undefined

    return { loading: !feed?.log && feed?.failure === undefined, error, connection: feed?.connection.state ?? "connecting" }
  }

  protected override content(): Content<M> {
    const { id, messages, status, stop, addToolOutput, addToolApprovalResponse } = this.#chat
    const { log, isDeleted = false } = this.#session?.feed ?? {}
    const own = { sendMessage: this.#sendMessage, regenerate: this.#regenerate, clearError: this.#clearError, loadEarlier: this.#loadEarlier }

    return { id, messages, status, hasEarlier: log?.hasEarlier ?? false, isDeleted, stop, addToolOutput, addToolApprovalResponse, clear: this.clear, ...own }
  }

  /** An answer can end with a call of a tool of the page while no page is open. */
  #callWaitingTools(answer: UIMessage | undefined): void {
    for (const part of answer?.parts.filter(isToolUIPart) ?? []) {
      if (part.state !== "input-available" || part.providerExecuted) continue

      const toolCall = { toolCallId: part.toolCallId, toolName: getToolName(part), input: part.input, dynamic: part.type === "dynamic-tool" }
      const call = async () => this.#callback("onToolCall")?.({ toolCall } as never)
      call().catch((error) => this.#callback("onError")?.(error))
    }
  }

  /** With a receipt, the stored messages return if the request fails. */
  readonly #regenerate: Content<M>["regenerate"] = (options) => this.#chat.regenerate({ ...options, metadata: new Receipt() })

  readonly #clearError = (): void => {
    if (this.#session) this.#session.refusal = undefined

    this.#chat.clearError()
    this.changed()
  }

  readonly #sendMessage: Content<M>["sendMessage"] = (message, options) => {
    const receipt = new Receipt()
    const { promise, resolve, reject } = receipt.isStored

    // Without a request, the receipt is still open at the end.
    this.#chat.sendMessage(message, { ...options, metadata: receipt }).then(() => resolve(false), reject)
    return promise
  }

  /** Calls that overlap load one page, because a page calls this at each scroll event. */
  readonly #loadEarlier = (): Promise<void> => (this.#loadingEarlier ??= this.#loadPage())

  async #loadPage(): Promise<void> {
    this.#earlierError = await this.#session?.loadEarlier().catch((error: unknown) => error)
    this.#loadingEarlier = undefined
    this.changed()
  }

  #callback<N extends keyof Callbacks<M>>(name: N): Callbacks<M>[N] {
    return [...this.#users].map(({ current }) => current[name]).find(Boolean)
  }
}

/** The state of a chat of the SDK. Each change replaces the array and the message, as React needs it. */
function observedState<M extends UIMessage>(onChange: () => void): ChatState<M> {
  const plain: ChatState<M> = {
    status: "ready",
    error: undefined,
    messages: [],
    pushMessage: (message) => void (state.messages = [...state.messages, copyOf(message)]),
    popMessage: () => void (state.messages = state.messages.slice(0, -1)),
    replaceMessage: (index, message) => void (state.messages = state.messages.with(index, copyOf(message))),
    snapshot: (thing) => structuredClone(thing),
  }

  const state = new Proxy(plain, {
    set(target, name, value) {
      onChange()
      return Reflect.set(target, name, value)
    },
  })
  return state
}

/** The SDK changes the parts of a running answer in place. A deep copy would repeat each large result at each token. */
function copyOf<M extends UIMessage>(message: M): M {
  return { ...message, parts: message.parts.map((part) => ({ ...part })) }
}
