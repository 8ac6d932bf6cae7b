// One run: waits for its turn in the thread, stores its input, runs the wrapped agent, and stores its events and its status.

import { EventType } from "@ag-ui/client"
import type { AbstractAgent, BaseEvent, Message, RunAgentInput, TokenUsage } from "@ag-ui/client"

import { UrsulaError, isOneOf } from "../../transport/errors.js"
import type { Keepalive } from "../../write/keepalive.js"
import { changeAttributes, defaultsOf, isAbandoned, label } from "../labels.js"
import { extendPatience, keepAlive } from "../liveness.js"
import { Recorder } from "../recorder.js"
import { outcome, sum, textOf } from "../runs.js"
import type { Status } from "../runs.js"
import { withoutCleared } from "./cleared.js"
import { heartbeat, isEnd, isEqual, replace, replaceMessages, runError } from "./events.js"
import type { View } from "./events.js"
import { merge } from "./merge.js"
import type { Thread } from "./thread.js"
import { withThread } from "./wrapped.js"

export interface Run {
  thread: Thread
  agent: AbstractAgent
  input: RunAgentInput
  /** The messages that the caller has, with those of the role `activity`. */
  messages: Message[]
  /** Whether the input is that of the agent object, and not of a client of a server. */
  isOwn: boolean
  /** The thread as the caller last received it. */
  seen: View
  /** The ids of the initial instructions, which also begin a thread that another caller has emptied. */
  instructions: Set<string>
  attributes: object | undefined
  leaseMs: number
  /** Stops the run. */
  signal: AbortSignal
  /** Gets the events that are stored. */
  deliver(events: BaseEvent[]): void
}

export async function record(run: Run): Promise<void> {
  const { thread, input, signal } = run
  extendPatience(thread.stream)
  const { started, view } = await claim(run)
  run.deliver([started, ...replace({ messages: run.messages, state: input.state ?? {} }, view)])
  const recorder = new Recorder({ store: (events) => store(run, events), heartbeat: heartbeat(), timeoutMs: run.leaseMs })
  const failures: unknown[] = []
  let keepalive: Keepalive | undefined
  let end: BaseEvent
  try {
    const text = textOf(view.messages.find(({ role }) => role === "user")?.content)
    const maintained = { framework: "ag-ui", status: "running", run: input.runId, error: null }
    await label(thread.stream, { maintained, defaults: defaultsOf(run.attributes, text) })
    keepalive = keepAlive(thread.stream, input.runId, run.leaseMs)
    const ended = AbortSignal.any([signal, recorder.stopped.signal])
    end = await withThread(run.agent, input.threadId, view, (agent) => drive(agent, input, recorder, ended))
  } catch (error) {
    failures.push(error)
    end = failed(error)
  }
  recorder.push(end)
  try {
    await recorder.finish()
  } catch (error) {
    void keepalive?.stop()
    // If only one event was refused, readers need not wait for the lease to expire.
    const isRefused = !(error instanceof UrsulaError) || ["body_too_large", "writer_full"].includes(error.code)
    if (isRefused) await store(run, [failed(error)]).then(() => setStatus(run, failed(error))).catch(() => {})
    throw error
  }
  try {
    await setStatus(run, end)
    keepalive?.abort()
  } catch (error) {
    failures.push(error)
    // The run has ended in order, although its status does not say so.
    await keepalive?.cancel().catch(() => {})
  }
  if (failures.length > 0) throw failures[0]
}

/** Each append is conditional, so any other writer fences the run. */
async function store({ thread, deliver }: Run, events: BaseEvent[]): Promise<void> {
  try {
    const added = await thread.append(events)
    deliver(added.flat())
  } catch (error) {
    if (!isOneOf(error, ["offset_mismatch", "stream_not_found"])) throw error

    const message = `another process has taken over, cleared or deleted ${thread.stream.name}: the rest of this run is not stored`
    throw new UrsulaError("lease_lost", message, { cause: error })
  }
}

function failed(error: unknown): BaseEvent {
  return { type: EventType.RUN_ERROR, message: error instanceof Error ? error.message : String(error) }
}

/** Waits until no run is open or its lease has expired, and stores the start of this run. */
async function claim(run: Run): Promise<{ started: BaseEvent; view: View }> {
  const { thread, input, isOwn, seen, instructions, leaseMs, signal } = run

  await thread.catchUp(signal)
  for (;;) {
    await thread.yield(signal)
    const watched = await thread.watch({ signal, leaseMs, until: () => !thread.transcript.isRunning })
    if (watched === "lost") {
      await thread.catchUp(signal)
      continue
    }

    const stored = await thread.transcript.view()
    const known = stored.messages.length > 0 ? seen.messages : seen.messages.filter(({ id }) => !instructions.has(id))
    const given = isOwn ? input : await withoutCleared(run)
    const view = merge({ ...seen, messages: known }, stored, { messages: given.messages, state: given.state })
    const isExtended = stored.messages.every((message, n) => isEqual(message, view.messages[n]))
    // Frameworks pass credentials in `forwardedProps`.
    const { state: _state, forwardedProps: _props, ...rest } = input
    const { threadId, runId, parentRunId } = input
    const messages = isExtended ? view.messages.slice(stored.messages.length) : []
    const metadata = { ursula: { leaseMs } }
    const started = { type: EventType.RUN_STARTED, threadId, runId, parentRunId, input: { ...rest, messages }, metadata }
    const changes = replace(isExtended ? { ...stored, messages: view.messages } : stored, view)
    const ends = thread.transcript.isRunning ? [runError("abandoned")] : []

    signal.throwIfAborted()
    if (await thread.tryAppend([...ends, started, ...changes], { signal })) return { started, view }
  }
}

/** Runs the wrapped agent with its middleware and subscribers. Returns the last event of the run, which is not stored yet. */
async function drive(agent: AbstractAgent, input: RunAgentInput, recorder: Recorder<BaseEvent>, signal: AbortSignal): Promise<BaseEvent> {
  if (signal.aborted) return runError("abort")
  let end: BaseEvent | undefined
  const onEvent = ({ event, messages }: { event: BaseEvent; messages: readonly Message[] }) => {
    if (signal.aborted) return void agent.detachActiveRun()
    if (isEnd(event)) return void (end = event)
    if (event.type !== EventType.RUN_STARTED) return recorder.push(event)
    const { input: echo, ...started } = event
    // The thread stays claimed between several runs of one response.
    if (end) recorder.push(end, started as BaseEvent)
    end = undefined
    const known = new Set(messages.map(({ id }) => id))
    const added = (echo as RunAgentInput | undefined)?.messages.filter(({ id }) => !known.has(id)) ?? []
    if (added.length > 0) recorder.push(...replaceMessages([...messages], [...messages, ...added]))
  }
  let stop!: () => void
  const stopped = new Promise<void>((resolve) => (stop = resolve))
  signal.addEventListener("abort", stop)
  try {
    const { runId, tools, context, forwardedProps, resume } = input
    await Promise.race([agent.runAgent({ runId, tools, context, forwardedProps, resume }, { onEvent }), stopped])
  } finally {
    signal.removeEventListener("abort", stop)
  }
  if (!signal.aborted) return end ?? runError("incomplete")
  agent.abortRun()
  await agent.detachActiveRun()
  return end ?? runError("abort")
}

function statusOf(end: BaseEvent): Status {
  if (end.type === EventType.RUN_ERROR) return end["code"] === "abort" ? "stopped" : "failed"
  return (end["outcome"] as { type?: string } | undefined)?.type === "cancelled" ? "stopped" : "done"
}

/** Leaves the attributes alone if the next run has begun. The tokens are those of all runs of the thread. */
async function setStatus({ thread: { stream }, input }: Run, end: BaseEvent): Promise<void> {
  const [status, usage] = [statusOf(end), (end["usage"] ?? []) as TokenUsage[]]
  const used = usage.flatMap(({ inputTokens, outputTokens }) => [inputTokens, outputTokens])
  const error = status === "failed" ? String(end["message"]) : undefined

  await changeAttributes(stream, (present) => {
    // After a lost response, the status shows that the tokens were added.
    const isSet = present["status"] === status && !isAbandoned(present, input.runId)
    if (isSet || present["run"] !== input.runId) return {}

    return { status, ...outcome(usage.at(-1)?.model, sum([present["tokens"], ...used]), error) }
  })
}
