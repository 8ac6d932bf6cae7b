// Inputs and snapshots that exceed an append. No I/O.
//
// Their parts are custom events. One last append has the whole change, with a stand-in for each event that the parts contain.
// The fold and other clients do not know parts. A stand-in gives them a message that says so, and by which readers distrust the fold.

import { EventType } from "@ag-ui/client"
import type { BaseEvent, Message } from "@ag-ui/client"

import { UrsulaError } from "../../transport/errors.js"
import { split } from "../parts.js"
import type { Joiner } from "../parts.js"
import { notesOf } from "./events.js"

const PART = "ursula.part"
const NOTICE: Message = { id: "ursula.split", role: "system", content: "This thread has events in parts, which only UrsulaAgent joins." }

/** Whether the messages of a fold lack something. */
export function hasNotice(messages: Message[]): boolean {
  return messages.some(({ id }) => id === NOTICE.id)
}

export function canSplit(event: BaseEvent): boolean {
  if (event.type === EventType.RUN_STARTED) return event["input"] !== undefined
  return event.type === EventType.MESSAGES_SNAPSHOT || event.type === EventType.STATE_SNAPSHOT
}

/** The appends of a change: one for each part, and the last. */
export function splitEvents(events: BaseEvent[]): BaseEvent[][] {
  const parts = split("an input or a snapshot", events.filter(canSplit)).map((value) => [{ type: EventType.CUSTOM, name: PART, value }])
  let index = 0
  const last = events.map((event): BaseEvent => {
    if (!canSplit(event)) return event
    const [messages, metadata] = [[NOTICE], { ursula: { ...notesOf(event), standsFor: index++ } }]
    if (event.type !== EventType.RUN_STARTED) return { type: EventType.MESSAGES_SNAPSHOT, messages, metadata }
    return { ...event, input: { threadId: event["threadId"], runId: event["runId"], messages, tools: [], context: [] }, metadata }
  })
  return [...parts, last]
}

/** Turns the records of a thread back into its events. */
export class Splits {
  /** Whether the fold has the notice. A plain `MESSAGES_SNAPSHOT` would remove it. */
  hasOccurred = false
  #joined: (BaseEvent | undefined)[] = []

  /** Nothing for a part. @throws `offset_gone` for a stand-in whose parts lie before the records that were read */
  eventOf(record: BaseEvent | null, joiner: Joiner): unknown {
    if (record?.type === EventType.CUSTOM && record["name"] === PART) {
      this.#joined = (joiner.add(Object(record["value"]))?.value as BaseEvent[] | undefined) ?? []
      return undefined
    }
    joiner.drop()
    const { standsFor, cleared } = notesOf(record ?? undefined)
    if (cleared) this.hasOccurred = false
    if (typeof standsFor !== "number") return record
    const event = this.#joined[standsFor]
    if (!event) throw new UrsulaError("offset_gone", "the parts of a large event were trimmed: clear the thread to use it")
    this.#joined[standsFor] = undefined
    this.hasOccurred = true
    return event
  }
}
