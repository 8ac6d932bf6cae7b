// One attempt on one message: calls the handler, and `onInterrupt` after an interruption. Blames and acknowledges nothing.

import { Retry } from "../transport/errors.js"
import type { Writer } from "../write/writer.js"
import type { Endpoint } from "./endpoint.js"
import type { Watch } from "./interrupts.js"
import type { Outputs } from "./outputs.js"
import { Steps } from "./steps.js"
import type { LeasedHandler, LeasedTask, Task } from "./task.js"
import { TaskTimers, keyOf } from "./timers.js"

/** What an attempt knows about its lease. */
export interface Delivery {
  endpoint: Endpoint
  /** Which attempt this is, from 1. */
  number: number
  outputs: Outputs
  lost: AbortSignal
  watch: Watch | undefined
}

export class Attempt<T> {
  readonly #key: string
  readonly #timers: TaskTimers
  readonly #steps: Steps

  constructor(
    private readonly task: Task<T>,
    private readonly delivery: Delivery,
  ) {
    const { endpoint, outputs, lost, watch } = delivery
    this.#key = keyOf(endpoint.id, task)
    this.#timers = new TaskTimers(outputs, this.#key, watch?.signal)
    const context = { http: endpoint.http, subscription: endpoint.id, outputs, timers: this.#timers, lost, watch }
    this.#steps = new Steps(context, task, this.#key)
  }

  get hasSteps(): boolean {
    return this.#steps.hasRead
  }

  /** Resolves when the message is done, and all its output is stored. */
  async run(handler: LeasedHandler<T>, onInterrupt: LeasedHandler<T> | undefined): Promise<void> {
    const { task } = this
    const { endpoint, outputs, lost, watch } = this.delivery
    if (!watch) return this.#call(handler, task, this.#timers)

    try {
      // A task takes its members only once, and `onInterrupt` gets other ones.
      if (!watch.isInterrupted) await this.#call(handler, { ...task }, this.#timers, watch.signal)
    } catch (error) {
      if (!watch.isInterrupted) throw error
      const isExpected = isCausedBy(watch.signal, error)
      if (!isExpected) endpoint.warn(`the interrupted handler of a message of ${task.stream} has failed:`, error)
    }
    if (!watch.isInterrupted) return

    await this.#steps.finishInterrupted()
    lost.throwIfAborted()
    if (onInterrupt) await this.#call(onInterrupt, task, new TaskTimers(outputs, this.#key))
  }

  /** `ending` is the signal of a handler that can be interrupted. */
  async #call(handler: LeasedHandler<T>, task: Task<T>, timers: TaskTimers, ending?: AbortSignal): Promise<void> {
    const { outputs, lost } = this.delivery
    try {
      const result = await handler(this.#leased(task, timers, ending), ending ?? lost)
      if (result instanceof Retry) throw result
      if (this.#steps.isRunning) await this.#steps.flush()
    } catch (error) {
      // The handler may have written why it fails. Its error is more important than that of a writer.
      await Promise.allSettled([this.#steps.flush(), outputs.flush(), timers.flush()])
      throw error
    }

    // Most handlers have no output, and the promises would cost more than their message.
    if (outputs.hasWriters) await outputs.flush()
    if (timers.hasCalls) await timers.flush()
  }

  #leased(task: Task<T>, timers: TaskTimers, ending: AbortSignal | undefined): LeasedTask<T> {
    const { number, outputs } = this.delivery
    const getWriter: Outputs["writer"] = (name, options) => {
      const writer = outputs.writer(name, options)
      return ending ? endingWith(ending, writer) : writer
    }

    // `Object.defineProperties` is slower.
    Object.defineProperty(task, "attempt", { value: number })
    Object.defineProperty(task, "writer", { value: getWriter })
    Object.defineProperty(task, "step", { value: this.#steps.run.bind(this.#steps) })
    Object.defineProperty(task, "setTimer", { value: timers.set.bind(timers) })
    Object.defineProperty(task, "cancelTimer", { value: timers.cancel.bind(timers) })
    return task as LeasedTask<T>
  }
}

/** The writer of a lease for one handler. It takes nothing after an interruption, also while later handlers run. */
function endingWith(signal: AbortSignal, writer: Writer<unknown>): Writer<unknown> {
  const get = (_: Writer<unknown>, name: PropertyKey) => {
    const member = Reflect.get(writer, name)
    if (typeof member !== "function") return member

    return (...parameters: unknown[]) => {
      if (name !== "flush") signal.throwIfAborted()
      return member.apply(writer, parameters)
    }
  }
  return new Proxy(writer, { get })
}

/** Functions that take a signal throw its reason, an error with that cause, or an `AbortError` of their own. */
export function isCausedBy(signal: AbortSignal | undefined, error: unknown): boolean {
  if (!signal?.aborted) return false
  const chain = new Set([error])
  for (const link of chain) {
    if (link === signal.reason) return true
    if (!(link instanceof Error)) continue
    if (link.name === "AbortError" || link.constructor.name.endsWith("AbortError")) return true
    chain.add(link.cause)
  }
  return false
}
