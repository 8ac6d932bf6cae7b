// Empties a thread. It keeps the stream, because the name of a deleted stream stays blocked while the stream has forks.

import { EventType, randomUUID } from "@ag-ui/client"
import type { BaseEvent } from "@ag-ui/client"

import { isOneOf } from "../../transport/errors.js"
import { START } from "../../transport/position.js"
import { updateAttributes } from "../../write/attributes.js"
import { addRemoved, readRemoved } from "./cleared.js"
import { emptying, heartbeat, runError } from "./events.js"
import type { Thread } from "./thread.js"

export async function clear(thread: Thread, threadId: string): Promise<void> {
  const run = (events: BaseEvent[], metadata?: BaseEvent["metadata"]): BaseEvent[] => {
    const ids = { threadId, runId: randomUUID() }
    return [{ type: EventType.RUN_STARTED, ...ids, metadata }, ...events, { type: EventType.RUN_FINISHED, ...ids }]
  }
  let removed: string[] = []

  for (;;) {
    try {
      await thread.catchUp()
    } catch (error) {
      // A thread that has lost its start can still be cleared.
      if (!isOneOf(error, ["offset_gone"])) throw error
      thread.reset((await thread.stream.info()).next)
    }
    if (thread.next === "start") return
    // This removes nothing, but fails before any change if the token may not trim.
    await thread.stream.trim(START, { loseState: true })

    const earlier = await readRemoved(thread)
    const { messages } = await thread.transcript.view()
    removed = addRemoved([...earlier, ...removed], messages)

    try {
      // The fold must understand these events, and it may have another view than this copy.
      await thread.appendWhole([...(thread.transcript.isRunning ? [runError("cleared")] : []), ...run(emptying())])
      // The trim comes after the emptying run, so that the state which a fold publishes for it has no messages.
      const { next } = thread
      await thread.append(run([], { ursula: { cleared: true, removed } }))
      await updateAttributes(thread.stream, { title: null, status: null, run: null, error: null })
      await thread.stream.trim(next, { loseState: true })
      // A fold that has stopped leaves its last state, with the old messages.
      for (const { offset } of await thread.stream.snapshots()) if (offset < next) await thread.stream.deleteSnapshot(offset)
      return
    } catch (error) {
      if (!isOneOf(error, ["offset_mismatch"])) throw error
      // Fences a run that appends faster than this loop reads.
      await thread.stream.append(heartbeat())
    }
  }
}
