// Sets and cancels timers for a handler. Retries reuse the idempotency keys, so the server deduplicates them.

import type { Event } from "../events.js"
import { cancelTimer, setTimer } from "../timers.js"
import type { Timer } from "../timers.js"
import { Watched } from "../unstored.js"
import type { Outputs, TimerChange } from "./outputs.js"

type Start = Pick<Event<unknown, unknown>, "kind" | "offset">

export class TaskTimers {
  /** The number of calls, by method and id. */
  readonly #counts = new Map<string, number>()
  readonly #calls: Watched<void>[] = []
  readonly #start: Start

  constructor(
    private readonly outputs: Outputs,
    private readonly subscription: string,
    { kind, offset }: Start,
  ) {
    this.#start = { kind, offset }
  }

  set(id: string, timer: Timer): Promise<void> {
    const key = this.#nextKey(`set ${id}`)
    return this.#enqueue((source, call) => setTimer(source, id, timer, { ...call, key }))
  }

  cancel(id: string): Promise<void> {
    const key = this.#nextKey(`cancel ${id}`)
    return this.#enqueue((source, call) => cancelTimer(source, id, { ...call, key }))
  }

  /** Waits for all calls. Throws a failure that the handler has not looked at. */
  async flush(): Promise<void> {
    await Promise.allSettled(this.#calls.map((call) => call.unwatched()))
    await Promise.all(this.#calls.filter((call) => !call.isWatched))
  }

  #nextKey(methodAndId: string): string {
    const count = this.#counts.get(methodAndId) ?? 0
    this.#counts.set(methodAndId, count + 1)
    return `${this.subscription}@${positionOf(this.#start)}#${count}`
  }

  /** Calls keep their order, also if the handler does not await them. */
  #enqueue(change: TimerChange): Promise<void> {
    const previous = this.#calls.at(-1)?.unwatched() ?? Promise.resolve()
    const result = previous.catch(() => {}).then(() => this.outputs.changeTimer(change))
    const call = new Watched<void>((resolve) => resolve(result))
    call.unwatched().catch(() => {})
    this.#calls.push(call)
    return call
  }
}

/** The same in all libraries. It lacks the first half of the offset, which a restore changes. */
function positionOf({ kind, offset }: Start): string {
  const position = offset.replace(/^.*_0*(?=\d)/, "")
  // The message after a snapshot has the same offset.
  return kind === "snapshot" ? `snapshot-${position}` : position
}
