// Sets and cancels timers for a handler. Retries reuse the idempotency keys, so the server deduplicates them.

import type { Message } from "../read/events.js"
import { cancelTimer, setTimer } from "../write/timers.js"
import type { Timer } from "../write/timers.js"
import { Watched } from "../write/unstored.js"
import type { Outputs, TimerChange } from "./outputs.js"

/** A handler, or one of its steps. */
interface Scope {
  key: string
  /** The number of calls, by method and id. */
  counts: Map<string, number>
}

export class TaskTimers {
  readonly #calls: Watched<void>[] = []
  #scope: Scope

  /** Calls fail once `ending` is aborted. Earlier ones go on, so that none is applied after `flush`. */
  constructor(
    private readonly outputs: Outputs,
    key: string,
    private readonly ending?: AbortSignal,
  ) {
    this.#scope = { key, counts: new Map() }
  }

  get hasCalls(): boolean {
    return this.#calls.length > 0
  }

  /** A step has keys of its own, so an attempt that skips the step shifts no other key. */
  async inStep(name: string, action: () => unknown): Promise<unknown> {
    const outer = this.#scope
    this.#scope = { key: `${outer.key}/${name}`, counts: new Map() }
    try {
      return await action()
    } finally {
      this.#scope = outer
    }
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
    const { key, counts } = this.#scope
    const count = counts.get(methodAndId) ?? 0
    counts.set(methodAndId, count + 1)
    return `${key}#${count}`
  }

  /** Calls keep their order, also if the handler does not await them. */
  #enqueue(change: TimerChange): Promise<void> {
    const previous = this.#calls.at(-1)?.unwatched() ?? Promise.resolve()
    const refusal = this.ending?.aborted ? this.ending.reason : undefined
    const result = previous.catch(() => {}).then(() => (refusal ? Promise.reject(refusal) : this.outputs.changeTimer(change)))
    const call = new Watched<void>((resolve) => resolve(result))
    call.unwatched().catch(() => {})
    this.#calls.push(call)
    return call
  }
}

/** Names a message within its stream, in the keys of its timers and in the records of its steps. The same in all libraries. */
export function keyOf(subscription: string, { offset }: Message<unknown>): string {
  // A restore changes the first half of an offset.
  const position = offset.replace(/^.*_0*(?=\d)/, "")
  return `${subscription}@${position}`
}
