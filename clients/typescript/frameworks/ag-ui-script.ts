// A scripted AG-UI agent, and what the tests of `ursula-client/ag-ui` share.
import { AbstractAgent } from "@ag-ui/client"
import type { BaseEvent, RunAgentInput } from "@ag-ui/client"
import { from, mergeMap } from "rxjs"
import type { Observable } from "rxjs"

/** An event whose type is a plain text. */
export type Loose = { type: string; [field: string]: any }
type Script = (input: RunAgentInput) => AsyncIterable<Loose> | Iterable<Loose>

export class Scripted extends AbstractAgent {
  readonly inputs: RunAgentInput[] = []

  constructor(readonly script: Script = answer()) {
    super()
  }

  override run(input: RunAgentInput): Observable<BaseEvent> {
    this.inputs.push(structuredClone(input))
    return from(this.script(input)) as Observable<BaseEvent>
  }

  override clone(): Scripted {
    return Object.assign(super.clone(), { script: this.script, inputs: this.inputs })
  }
}

/** The ways in which a class without its own `clone` holds what it needs. */
export const CLASSES: Record<string, (script: Script) => AbstractAgent> = {
  "`run` as a field": (script) =>
    new (class extends AbstractAgent {
      override run = (input: RunAgentInput) => from(script({ ...input, messages: this.messages })) as Observable<BaseEvent>
    })(),
  "other fields": (script) =>
    new (class extends AbstractAgent {
      readonly model = script
      override run(input: RunAgentInput): Observable<BaseEvent> {
        return from(this.model(input)) as Observable<BaseEvent>
      }
    })(),
  "late reads of its thread": (script) =>
    new (class extends AbstractAgent {
      override run(input: RunAgentInput): Observable<BaseEvent> {
        const late = () => script({ ...input, threadId: this.threadId, messages: this.messages })
        return from(Promise.resolve()).pipe(mergeMap(late)) as Observable<BaseEvent>
      }
    })(),
  "late reads of its thread in a helper": (script) => {
    const late = (agent: AbstractAgent, input: RunAgentInput) => script({ ...input, threadId: agent.threadId, messages: agent.messages })
    return new (class extends AbstractAgent {
      override run(input: RunAgentInput): Observable<BaseEvent> {
        return from(Promise.resolve()).pipe(mergeMap(() => late(this, input))) as Observable<BaseEvent>
      }
    })()
  },
  "private fields": (script) =>
    new (class extends AbstractAgent {
      readonly #model = script
      override run(input: RunAgentInput): Observable<BaseEvent> {
        return from(this.#model(input)) as Observable<BaseEvent>
      }
    })(),
}

/** Answers `X` with a tool call and `re: X`, and counts the turns. It waits for `pause` with a step, the text and the call open. */
export function answer(pause?: () => Promise<unknown>): Script {
  return async function* ({ threadId, runId, messages, state }) {
    const [messageId, toolCallId] = [`answer-${runId}`, `call-${runId}`]
    yield { type: "RUN_STARTED", threadId, runId }
    yield { type: "STEP_STARTED", stepName: "think" }
    yield { type: "STATE_DELTA", delta: [{ op: "add", path: "/turns", value: (state.turns ?? 0) + 1 }] }
    yield { type: "TEXT_MESSAGE_START", messageId, role: "assistant" }
    yield { type: "TEXT_MESSAGE_CONTENT", messageId, delta: "re: " }
    yield { type: "TOOL_CALL_START", toolCallId, toolCallName: "look", parentMessageId: messageId }
    yield { type: "TOOL_CALL_ARGS", toolCallId, delta: '{"a":' }
    await pause?.()
    yield { type: "TOOL_CALL_ARGS", toolCallId, delta: "1}" }
    yield { type: "TOOL_CALL_END", toolCallId }
    yield { type: "TEXT_MESSAGE_CONTENT", messageId, delta: messages.findLast(({ role }) => role === "user")?.content }
    yield { type: "TEXT_MESSAGE_END", messageId }
    yield { type: "STEP_FINISHED", stepName: "think" }
    yield { type: "RUN_FINISHED", threadId, runId }
  }
}

/** A pause that the test ends. */
export function gate(): { wait: () => Promise<void>; open: () => void } {
  let open!: () => void
  const opened = new Promise<void>((resolve) => (open = resolve))
  return { wait: () => opened, open }
}

export function say(agent: AbstractAgent, content: string): Promise<unknown> {
  agent.addMessage({ id: `user-${content}`, role: "user", content })
  return agent.runAgent()
}

export function texts({ messages }: Pick<AbstractAgent, "messages">): unknown[] {
  return messages.map(({ content }) => content)
}

/** Whether the agent has everything that `answer` sends before its pause. */
export function isPaused({ messages }: AbstractAgent): boolean {
  const last = messages.at(-1)
  return last?.role === "assistant" && last.toolCalls?.[0]?.function.arguments === '{"a":'
}

/** The events that an agent gets from now on. */
export function eventsOf(agent: AbstractAgent): Loose[] {
  const events: Loose[] = []
  agent.subscribe({ onEvent: ({ event }) => void events.push(event) })
  return events
}

/** Pushes the built-in fold, as the guide does. */
export async function pushAgUiFold({ url }: { url: string }, prefix: string): Promise<void> {
  const address = `${url}/v1/stream/__ds/folds/${prefix.replaceAll("/", "-")}?prefix=${prefix}&skip-refused=true`
  const response = await fetch(address, { method: "PUT", body: "ag-ui" })
  if (!response.ok) throw new Error(await response.text())
}
