// Random sequences of AG-UI events of all types, and what the real client makes of them.
import { transformChunks, verifyEvents } from "@ag-ui/client"
import type { BaseEvent, Message } from "@ag-ui/client"
import { Subject } from "rxjs"

import { Scripted } from "./ag-ui-script.js"
import type { Loose } from "./ag-ui-script.js"

type Random = (limit: number) => number

/** Whether the client accepts the events, which need not end their run. */
export function isValid(events: Loose[]): boolean {
  let isAccepted = true
  const source = new Subject<BaseEvent>()
  source.pipe(transformChunks(), verifyEvents()).subscribe({ error: () => (isAccepted = false) })
  for (const event of events) source.next(event as BaseEvent)
  return isAccepted
}

/** The messages and the state that the real client has after the events. The fold also takes the state from the input of a run. */
export async function clientView(events: Loose[]): Promise<{ messages: Message[]; state: unknown }> {
  const withState = events.flatMap((event) => {
    const snapshot = event["input"]?.state
    return snapshot ? [event, { type: "STATE_SNAPSHOT", snapshot }] : [event]
  })
  const agent = new Scripted(() => structuredClone(withState))
  await agent.runAgent()
  return JSON.parse(JSON.stringify({ messages: agent.messages, state: agent.state }))
}

/** Draws events, and keeps those that the client accepts. Ids come from small sets, so they repeat. */
export function sequence(random: Random, length: number): Loose[] {
  const events: Loose[] = []
  const draw = drawer(random, events)
  while (events.length < length) {
    const event = JSON.parse(JSON.stringify(draw()))
    if (isValid([...events, event])) events.push(event)
  }
  return events
}

function drawer(random: Random, events: Loose[]): () => Loose {
  const pick = <T>(...values: T[]) => values[random(values.length)]!
  const maybe = <T>(value: T, oneIn = 3) => (random(oneIn) === 0 ? value : undefined)
  const list = <T>(make: () => T, limit: number) => Array.from({ length: random(limit + 1) }, make)
  const id = (kind: string) => kind + random(4)
  const text = () => pick("a", "b ", "ü🐻", '"\\\n', "{}")
  const value = (): unknown => pick<unknown>(1, 2.5, text(), null, true, [1, 2], { a: { b: [] } })
  const object = () => ({ a: value(), list: [value()], b: maybe({ a: value() }) })
  const path = () => pick("/a", "/a", "/b", "/b/a", "/list", "/list/0", "/list/-", "/list/1", "/x~1y")
  const operation = () => pick<object>(
    { op: pick("add", "add", "add", "replace", "test"), path: path(), value: value() },
    { op: "add", path: path(), value: value() },
    { op: "remove", path: path() },
    { op: pick("move", "copy"), from: pick("/a", "/x~1y"), path: pick("/c", "/list/0") },
  )
  const patch = () => [operation(), ...list(operation, 1)]
  const call = (n: number) => ({ id: `c${n}`, type: "function", function: { name: "f", arguments: text() } })
  const message = (n = random(4)) => pick<{ id: string } & Record<string, unknown>>(
    { id: `u${n}`, role: pick("user", "system"), content: text() },
    { id: `m${n}`, role: "assistant", content: maybe(text(), 2), toolCalls: maybe([call(n)]) },
    { id: `t${n}`, role: "tool", content: text(), toolCallId: `c${n}` },
    { id: `r${n}`, role: "reasoning", content: text() },
    { id: `v${n}`, role: "activity", activityType: pick("p", "q"), content: object() },
  )
  // The ids that end in 3 belong to a subagent.
  const ownerOf = (id = "") => (id.endsWith("3") ? "s0" : undefined)
  const parentOf = (n: number) => pick("m", "m", "u") + (n === 3 ? 3 : random(3))
  const messages = (limit: number) => {
    return [...new Map(list(message, limit).map((one) => [one.id, { ...one, subagentRunId: ownerOf(one.id) }])).values()]
  }
  const ids = () => ({ threadId: "t", runId: `run${events.length}` })
  const input = () => ({ ...ids(), messages: messages(3), state: maybe(object()), tools: [], context: [] })
  const scope = () => ({ "@ag-ui/client": { authoritativeActivityTypes: pick(null, ["p"], []) } })
  const ofRun: (() => Loose)[] = [
    () => ({ type: "RUN_STARTED", ...ids(), input: maybe(input(), 2) }),
    () => ({ type: "RUN_FINISHED", ...ids(), outcome: maybe({ type: "cancelled" }) }),
    () => maybe({ type: "RUN_ERROR", message: text() }, 4) ?? { type: "RAW", event: value() ?? 0 },
    () => maybe({ type: "MESSAGES_SNAPSHOT", messages: messages(6), metadata: maybe(scope()) }) ?? { type: "CUSTOM", name: "", value: 1 },
    () => ({ type: "SUBAGENT_STARTED", subagentRunId: id("s"), name: "sub", parentSubagentRunId: maybe(id("s")) }),
    () => ({ ...pick({ type: "SUBAGENT_FINISHED" }, { type: "SUBAGENT_ERROR", message: "no" }), subagentRunId: id("s") }),
  ]
  const inRun: (() => Loose)[] = [
    () => ({ type: "TEXT_MESSAGE_START", messageId: id("m"), role: maybe("assistant", 2), name: maybe("ada") }),
    ...[1, 2, 3].map(() => () => ({ type: "TEXT_MESSAGE_CONTENT", messageId: id("m"), delta: text() })),
    () => ({ type: "TEXT_MESSAGE_CHUNK", messageId: maybe(id("m"), 2), delta: maybe(text(), 2) }),
    (n = random(4)) => ({ type: "TOOL_CALL_START", toolCallId: `c${n}`, toolCallName: "f", parentMessageId: maybe(parentOf(n), 2) }),
    ...[1, 2, 3].map(() => () => ({ type: "TOOL_CALL_ARGS", toolCallId: id("c"), delta: text() })),
    () => ({ type: "TOOL_CALL_CHUNK", toolCallId: maybe(id("c"), 2), toolCallName: maybe("f", 2), delta: maybe(text(), 2) }),
    (n = random(4)) => ({ type: "TOOL_CALL_RESULT", messageId: `t${n}`, toolCallId: `c${n}`, content: text() }),
    () => ({ type: "REASONING_MESSAGE_START", messageId: id("r"), role: "reasoning" }),
    () => ({ type: "REASONING_MESSAGE_CONTENT", messageId: id("r"), delta: text() }),
    () => ({ type: "REASONING_MESSAGE_CHUNK", messageId: maybe(id("r"), 2), delta: maybe(text(), 2) }),
    () => ({
      type: "REASONING_ENCRYPTED_VALUE",
      subtype: pick("message", "tool-call"),
      entityId: id(pick("r", "c", "m")),
      encryptedValue: text(),
    }),
    () => ({ type: pick("REASONING_START", "REASONING_END", "REASONING_MESSAGE_END"), messageId: id("r") }),
    () => ({ type: "TEXT_MESSAGE_END", messageId: id("m") }),
    () => ({ type: "TOOL_CALL_END", toolCallId: id("c") }),
    () => ({ type: pick("STEP_STARTED", "STEP_FINISHED"), stepName: id("step") }),
    () => maybe({ type: "STATE_SNAPSHOT", snapshot: object() }) ?? { type: "STATE_DELTA", delta: patch() },
    () => ({ type: "ACTIVITY_SNAPSHOT", messageId: id("v"), activityType: pick("p", "q"), content: object(), replace: maybe(false) }),
    () => ({ type: "ACTIVITY_DELTA", messageId: id("v"), activityType: pick("p", "q"), patch: patch() }),
  ]
  return () => {
    if (random(5) === 0) return pick(...ofRun)()
    const event = pick(...inRun)()
    const subagentRunId = event["stepName"] ? maybe("s0") : ownerOf(event["messageId"] ?? event["toolCallId"])
    // If a patch does not apply, the client takes the metadata of its event, but the fold skips all of it.
    const metadata = event.type === "ACTIVITY_DELTA" ? undefined : maybe({ [pick("k", "l")]: value() }, 6)
    return { ...event, subagentRunId, metadata }
  }
}

/** A valid part of `events` for which `fails` still holds, and from which no single event can be removed. */
export async function shrink(events: Loose[], fails: (events: Loose[]) => Promise<boolean>): Promise<Loose[]> {
  for (let n = events.length - 1; n >= 0; n--) {
    const fewer = events.toSpliced(n, 1)
    if (fewer.length > 0 && isValid(fewer) && (await fails(fewer))) events = fewer
  }
  return events
}
