// Turns a stored thread into events for a client that joins at any moment, in an order that the client's verifier accepts.

import { EventType } from "@ag-ui/client"
import type { BaseEvent, Message } from "@ag-ui/client"

import { loadPatiently } from "../silence.js"
import { isEnd, replaceMessages, runError } from "./events.js"
import type { Thread } from "./thread.js"

export interface Reading {
  thread: Thread
  threadId: string
  /** The messages that the client has. */
  messages: Message[]
  /** Whether the client has received this thread before, so that it must learn of a delete. */
  hasSeen: boolean
  follow: boolean
  leaseMs: number
  signal: AbortSignal
  /** Gets the events that bring the client to the current point of `thread`. */
  deliver(events: BaseEvent[]): void
}

/** Delivers the thread up to the end of its open run, or with `follow` until the signal. */
export async function connect(reading: Reading): Promise<void> {
  const { thread, follow, leaseMs, signal } = reading
  let { messages, hasSeen } = reading
  const verified = new Verified()
  const deliver = (events: BaseEvent[]) => {
    hasSeen ||= events.length > 0
    reading.deliver(events.flatMap((event) => verified.pass(event)))
  }
  await loadPatiently(thread.stream, signal, () => thread.catchUp(signal))
  for (;;) {
    const { transcript } = thread
    if (hasSeen || transcript.isRunning || transcript.end) deliver(await introduction(thread, reading.threadId, messages))
    const watched = await thread.watch({ signal, leaseMs, onEvents: deliver, until: () => !follow && !transcript.isRunning })
    if (watched === "reached") return
    messages = (await transcript.view()).messages
    if (watched === "abandoned") {
      if (transcript.isRunning) deliver([runError("abandoned")])
      if (!follow || thread.isClosed) return
      const { next } = thread
      await thread.watch({ signal, until: () => thread.next !== next })
    }
    await thread.catchUp(signal)
  }
}

/** The start of the last run, the messages and the state, and then what is open or the end of the run. */
async function introduction({ transcript }: Thread, threadId: string, current: Message[]): Promise<BaseEvent[]> {
  const { messages, state } = await transcript.view()
  const [started] = transcript.open
  // `RUN_ERROR` does not name its run.
  const ids = { threadId, runId: transcript.end?.["runId"] ?? "" }
  return [
    started ?? { type: EventType.RUN_STARTED, ...ids },
    ...replaceMessages(current, messages),
    { type: EventType.STATE_SNAPSHOT, snapshot: state },
    ...(started ? await transcript.reopening(messages) : [transcript.end ?? { type: EventType.RUN_FINISHED, ...ids }]),
  ]
}

/** Mends what the verifier of a client refuses because the client has missed events. */
class Verified {
  #isRunning = false
  readonly #subagents = new Set<unknown>()

  pass(event: BaseEvent): BaseEvent[] {
    if (event.type === EventType.RUN_STARTED) {
      const ends = this.#isRunning ? [runError("cleared")] : []
      this.#isRunning = true
      this.#subagents.clear()
      return [...ends, event]
    }
    if (isEnd(event)) this.#isRunning = false
    if (event.type !== EventType.SUBAGENT_STARTED) return [event]
    this.#subagents.add(event["subagentRunId"])
    // The parent may have ended before the client joined.
    const { parentSubagentRunId: parent, ...orphan } = event
    return [this.#subagents.has(parent) ? event : (orphan as BaseEvent)]
  }
}
