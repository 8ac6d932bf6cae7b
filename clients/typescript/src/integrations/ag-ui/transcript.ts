// What the events of a thread add up to: its messages, its state, and what is open. `@ag-ui/client` applies the events. No I/O.

import { EventType, defaultApplyEvents, isRecognizedEvent, transformChunks } from "@ag-ui/client"
import type { AbstractAgent, BaseEvent, Message, RunAgentInput } from "@ag-ui/client"
import { Subject, from } from "rxjs"

import { callOf, isEnd, isHeartbeat, reopen } from "./events.js"
import type { View } from "./events.js"

/** So many events wait before the next run applies them. Each application copies all messages. */
const PENDING_EVENTS = 2000

/** The start event that each end event closes, and the fields that identify both. */
const PAIRS: Record<string, [start: string, ...fields: string[]]> = {
  TEXT_MESSAGE_END: ["TEXT_MESSAGE_START", "messageId"],
  TOOL_CALL_END: ["TOOL_CALL_START", "toolCallId"],
  REASONING_END: ["REASONING_START", "messageId"],
  REASONING_MESSAGE_END: ["REASONING_MESSAGE_START", "messageId"],
  STEP_FINISHED: ["STEP_STARTED", "stepName", "subagentRunId"],
  SUBAGENT_FINISHED: ["SUBAGENT_STARTED", "subagentRunId"],
  SUBAGENT_ERROR: ["SUBAGENT_STARTED", "subagentRunId"],
}

const emptyView = (): View => ({ messages: [], state: {} })

export class Transcript {
  /** The view before the pending events. */
  #settled: Promise<View>
  #pending: BaseEvent[] = []
  readonly #records = new Subject<BaseEvent>()
  #expanded: BaseEvent[] = []
  #failure: unknown

  constructor(
    view: View = emptyView(),
    /** The start events of what has not ended, with that of the run first. */
    public open: BaseEvent[] = [],
    /** The last event of the last run, if that has ended. */
    public end: BaseEvent | null = null,
  ) {
    this.#settled = Promise.resolve(view)
    this.#records.pipe(transformChunks()).subscribe({
      next: (event) => this.#expanded.push(event),
      error: (error) => (this.#failure = error),
    })
    // The fold names what a chunk has opened by that chunk. Later chunks continue it.
    this.open = open.map((event) => {
      if (!event.type.endsWith("_CHUNK")) return event
      this.#records.next(event)
      return this.#expanded.splice(0).at(-1) ?? event
    })
    // The fold marks a repeated tool call, whose next delta replaces its arguments. A repeated start has that effect here too.
    const repeated = this.open.filter((event, n) => open[n]?.["replacesArguments"] && callOf(view.messages, event["toolCallId"]))
    this.#pending = repeated.map((event) => ({ ...event, metadata: undefined }))
  }

  get isRunning(): boolean {
    return this.open.length > 0
  }

  /** Adds a record of the stream. Returns the events that a client needs for it: no chunks, and none for a record of another kind. */
  add(record: unknown): BaseEvent[] {
    const event = record as BaseEvent
    if (!event || !isRecognizedEvent(event) || isHeartbeat(event)) return []
    this.#records.next(event)
    if (this.#failure) throw this.#failure
    const events = this.#expanded.splice(0)
    // Clients take the messages from the input of a run, but not the state.
    const state = event.type === EventType.RUN_STARTED ? (event["input"] as RunAgentInput | undefined)?.state : undefined
    if (state !== undefined && state !== null) events.push({ type: EventType.STATE_SNAPSHOT, snapshot: state })
    for (const one of events) this.#track(one)
    return events
  }

  #track(event: BaseEvent): void {
    const [start, ...fields] = PAIRS[event.type] ?? []
    if (event.type === EventType.RUN_STARTED) {
      if (this.#pending.length >= PENDING_EVENTS) this.#settle()
      const { input: _, ...started } = event
      this.open = [started as BaseEvent]
      this.end = null
    } else if (isEnd(event)) {
      this.open = []
      this.end = event
    } else if (start) {
      this.open = this.open.filter((open) => open.type !== start || fields.some((field) => open[field] !== event[field]))
    } else if (this.isRunning && Object.values(PAIRS).some(([type]) => type === event.type)) {
      this.open = [...this.open, event]
    }
    this.#pending.push(event)
  }

  #settle(): void {
    this.#settled = this.mark()()
    // The next view reports the failure.
    this.#settled.catch(() => {})
    this.#pending = []
  }

  /** The view after all events. Callers must not change it. */
  view(): Promise<View> {
    if (this.isRunning) return this.mark()()
    this.#settle()
    return this.#settled
  }

  /** The events that open everything inside the run again, for a client that has just received `messages` in a snapshot. */
  async reopening(messages: Message[]): Promise<BaseEvent[]> {
    const open = this.open.slice(1)
    // An empty delta shows what the next delta of each call continues: its arguments, or nothing if the call is repeated.
    const calls = open.filter(({ type, toolCallId }) => type === EventType.TOOL_CALL_START && callOf(messages, toolCallId))
    const deltas = calls.map(({ toolCallId }) => ({ type: EventType.TOOL_CALL_ARGS, toolCallId, delta: "" }))
    const continued = calls.length > 0 ? (await apply(await this.#settled, [...this.#pending, ...deltas])).messages : messages
    return reopen(open, messages, continued)
  }

  /** A function that computes the view of this moment, also after more events were added. Taking a mark costs nothing. */
  mark(): () => Promise<View> {
    const [settled, pending, { length }] = [this.#settled, this.#pending, this.#pending]
    return async () => (length === 0 ? settled : apply(await settled, pending.slice(0, length)))
  }
}

async function apply(view: View, events: BaseEvent[]): Promise<View> {
  let { messages, state } = view
  // The client changes the messages of an input in place.
  const copies = events.map((event) => (event.type === EventType.RUN_STARTED ? structuredClone(event) : event))
  const agent = { messages } as AbstractAgent
  await defaultApplyEvents({ state } as RunAgentInput, from(copies), agent, [], undefined, { coalesce: true }).forEach((change) => {
    messages = change.messages ?? messages
    if (change.state !== undefined) state = change.state
  })
  return { messages, state }
}
