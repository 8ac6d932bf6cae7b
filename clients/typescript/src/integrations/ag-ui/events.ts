// The events that this module writes or makes up for a reader. All are plain AG-UI events. No I/O.

import { ACTIVITY_HISTORY_METADATA, EventType } from "@ag-ui/client"
import type { BaseEvent, Message, ToolCall } from "@ag-ui/client"

/** The messages and the shared state of a thread. */
export interface View {
  messages: Message[]
  state: unknown
}

/** Renews the lease of a run that has nothing else to store. Readers do not pass it on. */
export function heartbeat(): BaseEvent {
  return { type: EventType.CUSTOM, name: "ursula.heartbeat", value: null }
}

export function isHeartbeat(event: BaseEvent): boolean {
  return event.type === EventType.CUSTOM && event["name"] === heartbeat()["name"]
}

const ENDS = {
  abort: "The run was stopped.",
  abandoned: "The process of this run has stopped responding.",
  cleared: "The thread was cleared or deleted.",
  incomplete: "The agent has ended without finishing its run.",
}

/** The end of a run that its agent has not ended. `abort` is also the code of `HttpAgent`. */
export function runError(code: keyof typeof ENDS): BaseEvent {
  return { type: EventType.RUN_ERROR, message: ENDS[code], code }
}

export function isEnd({ type }: BaseEvent): boolean {
  return type === EventType.RUN_FINISHED || type === EventType.RUN_ERROR
}

/** What this module has noted in the metadata of a `RUN_STARTED` or of a stand-in. */
export function notesOf(event: BaseEvent | undefined): { leaseMs?: unknown; cleared?: unknown; removed?: unknown; standsFor?: unknown } {
  return event?.metadata?.["ursula"] ?? {}
}

/** Equality of JSON values, in which `undefined` is a missing field. */
export function isEqual(a: any, b: any): boolean {
  if (a === b) return true
  if (!a || !b || typeof a !== "object" || typeof b !== "object" || Array.isArray(a) !== Array.isArray(b)) return false
  return Object.keys(a).every((key) => isEqual(a[key], b[key])) && Object.keys(b).every((key) => key in a || b[key] === undefined)
}

function snapshot(messages: Message[]): BaseEvent {
  // Without this metadata, a client keeps the activity messages that a snapshot lacks.
  return { type: EventType.MESSAGES_SNAPSHOT, messages, metadata: { [ACTIVITY_HISTORY_METADATA]: { authoritativeActivityTypes: null } } }
}

/**
 * The events that turn the messages `current` into exactly `target`. A client applies a snapshot without reordering the messages
 * that it has, and keeps its reasoning if the snapshot has none. An earlier snapshot therefore removes what is out of place,
 * with empty placeholders that let the two snapshots remove reasoning too.
 */
export function replaceMessages(current: Message[], target: Message[]): BaseEvent[] {
  const ids = new Set(target.map(({ id }) => id))
  const keepsReasoning = !target.some(({ role }) => role === "reasoning")
  const kept = current.filter(({ id, role }) => ids.has(id) || (role === "reasoning" && keepsReasoning))
  const inPlace = kept.findIndex(({ id }, n) => id !== target[n]?.id)
  if (inPlace === -1) return [snapshot(target)]
  const placeholders = keepsReasoning
    ? current.filter(({ role }) => role === "reasoning").map(({ id }): Message => ({ id, role: "assistant", content: "" }))
    : [{ id: "ursula.placeholder", role: "reasoning" as const, content: "" }]
  return [snapshot([...target.slice(0, inPlace), ...placeholders]), snapshot(target)]
}

/** The events that empty any view. Only a snapshot with reasoning removes other reasoning. */
export function emptying(): BaseEvent[] {
  const reasoning: Message[] = [{ id: "ursula.placeholder", role: "reasoning", content: "" }]
  return [snapshot(reasoning), ...replaceMessages(reasoning, []), { type: EventType.STATE_SNAPSHOT, snapshot: {} }]
}

/** The events that turn one view into another. None if they are equal. */
export function replace(current: View, target: View): BaseEvent[] {
  return [
    ...(isEqual(current.messages, target.messages) ? [] : replaceMessages(current.messages, target.messages)),
    ...(isEqual(current.state, target.state) ? [] : [{ type: EventType.STATE_SNAPSHOT, snapshot: target.state }]),
  ]
}

export function callOf(messages: Message[], toolCallId: unknown): ToolCall | undefined {
  return messages.flatMap((message) => (message.role === "assistant" && message.toolCalls) || []).find(({ id }) => id === toolCallId)
}

/** Repeats start events for a client that has `messages`. `continued` has the arguments that the next deltas of tool calls continue. */
export function reopen(open: BaseEvent[], messages: Message[], continued: Message[]): BaseEvent[] {
  let isMissing = false
  const events = open.flatMap((event): BaseEvent[] => {
    // The messages have this metadata already, or newer values.
    const { metadata: _metadata, replacesArguments: _mark, ...start } = event
    if (event.type === EventType.TOOL_CALL_START) {
      const { toolCallId } = event
      const call = callOf(continued, toolCallId)
      isMissing ||= !call
      // After the start of a call that it knows, a client replaces the arguments with the first delta.
      const delta = call?.function.arguments ?? ""
      const isRepeated = delta !== (callOf(messages, toolCallId)?.function.arguments ?? "")
      return [start as BaseEvent, ...(isRepeated ? [] : [{ type: EventType.TOOL_CALL_ARGS, toolCallId, delta }])]
    }
    if (event.type !== EventType.TEXT_MESSAGE_START && event.type !== EventType.REASONING_MESSAGE_START) return [event]
    isMissing ||= !messages.some(({ id }) => id === event["messageId"])
    return [start as BaseEvent]
  })
  if (!isMissing) return events
  // A snapshot of the agent has removed an open message, which its start event creates again.
  const reasoning = open.filter(({ type }) => type === EventType.REASONING_MESSAGE_START).map((event) => String(event["messageId"]))
  const created = reasoning.filter((id) => !messages.some((message) => message.id === id))
  return [...events, ...replaceMessages([...messages, ...created.map((id): Message => ({ id, role: "reasoning", content: "" }))], messages)]
}
