// The agent that programs use. It owns the options, what its caller has seen, and a copy of the last thread.

import { AbstractAgent, enforceOutgoingInput, randomUUID } from "@ag-ui/client"
import type { AgentConfig, AgentStateMutation, BaseEvent, Message, RunAgentInput, RunAgentParameters } from "@ag-ui/client"
import { Observable, defaultIfEmpty, map, takeWhile } from "rxjs"

import type { Ursula } from "../../client.js"
import type { Stream } from "../../stream.js"
import { clientOf, idText, segment, streamOf } from "../runs.js"
import type { Client, Id } from "../runs.js"
import { clear } from "./clear.js"
import { connect } from "./connect.js"
import { runError } from "./events.js"
import type { View } from "./events.js"
import { record } from "./run.js"
import { Thread } from "./thread.js"
import type { ThreadState } from "./thread.js"
import { initialView, isInstruction, templateOf } from "./wrapped.js"

export interface UrsulaAgentOptions extends Omit<AgentConfig, "threadId"> {
  /** That of `agent` by default. */
  threadId?: Id
  /** The agent that answers. A reader needs none. */
  agent?: AbstractAgent
  /** The folder of the streams: `ag-ui/` by default. */
  prefix?: string
  /** More attributes for the stream, which each run adds where they are missing. */
  attributes?: object
  /** Whether `connectAgent` also delivers later runs, until `abortRun`. */
  follow?: boolean
  /** After so long without a sign of life, a run counts as abandoned: 15 seconds by default. */
  leaseMs?: number
}

const LEASE_MS = 15_000
const LEASE_MS_MIN = 100
const LEASE_MS_MAX = 86_400_000
const HOLDS_BOTH = { messages: true, state: true }

interface Work {
  thread: Thread
  signal: AbortSignal
  deliver(events: BaseEvent[]): void
}

/** Stores the runs of another agent in one stream for each thread, and lets other pages and processes connect to them. */
export class UrsulaAgent extends AbstractAgent {
  // `clone` creates an object without the constructor, which could not have `#` fields.
  private client: Ursula
  private options: UrsulaAgentOptions & { prefix: string; leaseMs: number }
  private active = new Set<AbortController>()
  /** The last thread, while no operation uses it. */
  private idle: Thread | undefined
  /** What `messages` and `state` last received from a thread. */
  private seen: { threadId: string; view: () => Promise<View> } | undefined
  /** The run whose input comes from `messages` and `state`. A server passes the inputs of its clients to `run` instead. */
  private ownRunId: string | undefined
  /** Whether `messages` and `state` can hold something of the current thread. Nothing until the object is given a thread, or uses one. */
  private holds: { messages: boolean; state: boolean } | undefined
  private currentId: string

  constructor(client: Client, options: UrsulaAgentOptions = {}) {
    const { agent, prefix = "ag-ui/", leaseMs = LEASE_MS } = options
    const threadId = idText(options.threadId === undefined ? (agent?.threadId ?? randomUUID()) : options.threadId)
    const initial = agent && initialView(agent, threadId)
    super({
      ...options,
      agentId: options.agentId ?? agent?.agentId,
      description: options.description ?? agent?.description,
      threadId,
      initialMessages: options.initialMessages ?? initial?.messages,
      initialState: options.initialState ?? initial?.state,
    })
    if (!(leaseMs >= LEASE_MS_MIN && leaseMs <= LEASE_MS_MAX)) {
      throw new RangeError(`\`leaseMs\` is from ${LEASE_MS_MIN} to ${LEASE_MS_MAX}, not ${leaseMs}`)
    }
    // Where the base class has a field instead of accessors, that field would hide those below.
    Reflect.deleteProperty(this, "threadId")
    this.currentId = threadId
    if (options.threadId !== undefined) this.holds = HOLDS_BOTH
    this.client = clientOf(client)
    this.options = { ...options, prefix, leaseMs, initialState: structuredClone(this.state), initialMessages: structuredClone(this.messages) }
    if (agent?.getCapabilities) this.getCapabilities = agent.getCapabilities.bind(agent)
  }

  override get threadId(): string {
    return this.currentId
  }

  /** Another id leaves the thread: its messages, its state and the rest of its open run stay behind. */
  override set threadId(id: Id) {
    const [from, { holds }] = [this.currentId, this]
    this.currentId = idText(id)
    if (!holds || from === this.currentId) return
    const { messages, state } = templateOf({ messages: this.options.initialMessages ?? [], state: this.options.initialState })
    this.options = { ...this.options, initialMessages: messages, initialState: state }
    this.seen = undefined
    this.pendingInterrupts = []
    void this.detachActiveRun()
    if (holds.messages || holds.state) this.setState(state)
    if (holds.messages) this.setMessages(messages)
    this.holds = HOLDS_BOTH
  }

  override setMessages(messages: Message[]): void {
    const ids = new Set(this.messages.filter((message) => !isInstruction(message)).map(({ id }) => id))
    if (this.holds && !messages.some(({ id }) => ids.has(id))) this.holds = { ...this.holds, messages: false }
    super.setMessages(messages)
  }

  override setState(state: unknown): void {
    this.holds &&= { ...this.holds, state: false }
    super.setState(state)
  }

  /** The stream of the current thread. */
  get stream(): Stream<BaseEvent, ThreadState> {
    return this.streamOf(this.threadId)
  }

  /** Emits each event when it is stored. The run goes on without a subscriber, until it ends or `abortRun` is called. */
  override run(given: RunAgentInput): Observable<BaseEvent> {
    const threadId = idText(given.threadId)
    const isOwn = given.runId === this.ownRunId && threadId === this.threadId
    return this.operate(threadId, { isOwn, needsSubscriber: false }, async (work) => {
      const { agent, attributes, leaseMs, initialMessages = [], initialState } = this.options
      if (!agent) throw new TypeError("this UrsulaAgent can only connect: pass the option `agent` to run")
      // An invalid message in the stream would fail every reader.
      const input = enforceOutgoingInput({ ...given, threadId }, { maxEntries: this.maxEnforcedEntries })
      const messages = isOwn ? [...this.messages] : input.messages
      const hasSeen = isOwn && this.seen?.threadId === input.threadId
      const seen = hasSeen ? await this.seen!.view() : { messages: [], state: initialState }
      const instructions = new Set(initialMessages.filter(isInstruction).map(({ id }) => id))
      await record({ ...work, agent, input, messages, isOwn, seen, instructions, attributes, leaseMs })
    })
  }

  /** Emits the thread as one run: its messages and its state, and then the rest of an open run. It only reads. */
  override connect(given: RunAgentInput): Observable<BaseEvent> {
    const threadId = idText(given.threadId)
    const isOwn = given.runId === this.ownRunId && threadId === this.threadId
    return this.operate(threadId, { isOwn, needsSubscriber: true }, (work) => {
      const { follow = false, leaseMs } = this.options
      const hasSeen = isOwn && this.seen?.threadId === threadId
      return connect({ ...work, threadId, messages: isOwn ? [...this.messages] : [], hasSeen, follow, leaseMs })
    })
  }

  /** Stops the runs of this object, and ends its connections. */
  override abortRun(): void {
    for (const controller of this.active) controller.abort()
  }

  /** Empties the thread for all readers, and gives this object its initial messages and state. An open run fails. */
  async clear(): Promise<void> {
    const { threadId } = this
    await clear(new Thread(this.streamOf(threadId)), threadId)
    if (threadId !== this.threadId) return
    this.idle = this.seen = undefined
    this.pendingInterrupts = []
    this.setMessages(structuredClone(this.options.initialMessages ?? []))
    this.setState(structuredClone(this.options.initialState))
    this.holds = HOLDS_BOTH
  }

  override clone(): UrsulaAgent {
    const { client, options, seen, holds, getCapabilities } = this
    const copy: UrsulaAgent = super.clone()
    return Object.assign(copy, { client, options, active: new Set(), idle: undefined, seen, holds, getCapabilities })
  }

  protected override prepareRunAgentInput(parameters?: RunAgentParameters): RunAgentInput {
    const input = super.prepareRunAgentInput(parameters)
    this.ownRunId = input.runId
    this.holds = HOLDS_BOTH
    return input
  }

  /** Applies nothing of a thread that this object has left. */
  protected override apply(...[input, events, ...more]: Parameters<AbstractAgent["apply"]>): Observable<AgentStateMutation> {
    const isCurrent = () => input.threadId === this.threadId
    const admit = (change: AgentStateMutation) => {
      if (!isCurrent()) return {}
      this.holds = HOLDS_BOTH
      return change
    }
    return super.apply(input, events.pipe(takeWhile(isCurrent)), ...more).pipe(map(admit), defaultIfEmpty({}))
  }

  private streamOf<T, S>(threadId: string): Stream<T, S> {
    return streamOf(this.client, this.options.prefix + segment(threadId))
  }

  private operate(
    threadId: string,
    { isOwn, needsSubscriber }: { isOwn: boolean; needsSubscriber: boolean },
    operation: (work: Work) => Promise<void>,
  ): Observable<BaseEvent> {
    return new Observable((subscriber) => {
      const stream = this.streamOf<BaseEvent, unknown>(threadId)
      const thread = this.idle?.stream.name === stream.name ? this.idle : new Thread(stream)
      this.idle = undefined
      const controller = new AbortController()
      const { signal } = controller
      this.active.add(controller)
      const deliver = (events: BaseEvent[]) => {
        for (const event of events) subscriber.next(structuredClone(event))
        const isShown = isOwn && !subscriber.closed && threadId === this.threadId
        if (isShown && events.length > 0) this.seen = { threadId, view: thread.transcript.mark() }
      }
      const settle = async () => {
        try {
          await operation({ thread, signal, deliver })
        } catch (error) {
          if (!signal.aborted || error !== signal.reason) throw error
          // The run was stopped while it waited for its turn.
          if (!needsSubscriber) subscriber.next(runError("abort"))
        } finally {
          this.active.delete(controller)
        }
        this.idle = thread
        subscriber.complete()
      }
      settle().catch((error) => {
        if (subscriber.closed) console.error(`ursula-client: a run of ${stream.name} has failed after its caller left:`, error)
        else subscriber.error(error)
      })
      return () => needsSubscriber && controller.abort()
    })
  }
}
