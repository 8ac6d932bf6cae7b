// Runs the steps of a handler, and records them in the stream of its message.

import { UrsulaError } from "../errors.js"
import type { Http } from "../http.js"
import { parseJson, toJson } from "../json.js"
import { sourceOf } from "../names.js"
import { describe } from "../reader.js"
import type { Watch } from "./interrupts.js"
import type { Outputs } from "./outputs.js"
import { reasonOf } from "./reasons.js"
import { Scan } from "./scans.js"
import type { Task } from "./task.js"
import type { TaskTimers } from "./timers.js"

const STARTED = "STEP_STARTED"
const FINISHED = "STEP_FINISHED"
const FAILED = "STEP_FAILED"
const NAME_LENGTH_MAX = 256

/** What the steps of a message use of its lease. */
export interface StepContext {
  http: Http
  outputs: Outputs
  timers: TaskTimers
  lost: AbortSignal
  watch: Watch | undefined
}

/** Those of one attempt on one message. */
export class Steps {
  hasRead = false
  readonly #stream: string
  readonly #scan: Scan
  readonly #results = new Map<string, unknown>()
  readonly #returned = new Set<string>()
  /** The step of the last record, unless that is its end. */
  #unfinished: string | undefined
  #hasFenced = false
  #running: Promise<unknown> | undefined

  constructor(
    private readonly context: StepContext,
    task: Task,
    private readonly key: string,
  ) {
    this.#stream = task.stream
    this.#scan = new Scan(context.http, task, { event: key })
  }

  async run(name: string, action: () => unknown): Promise<unknown> {
    if (typeof name !== "string" || typeof action !== "function") throw new TypeError("a step has a name and a function")
    if (name === "" || [...name].length > NAME_LENGTH_MAX) {
      throw new RangeError(`the name of a step has 1 to ${NAME_LENGTH_MAX} characters`)
    }
    if (this.#returned.has(name)) throw new RangeError(`this message has had a step ${name}: each needs a name of its own`)
    if (this.#running) throw new RangeError(`the step ${name} cannot begin while another step of its message runs`)

    this.#running = this.#runOnce(name, action)
    try {
      const result = await this.#running
      this.#returned.add(name)
      return result
    } finally {
      this.#running = undefined
    }
  }

  /** Waits for a step that the handler has not awaited. */
  async flush(): Promise<void> {
    await this.#running
  }

  /** Ends a step that this or an earlier attempt has left open. That also fences a worker which still runs it. */
  async finishInterrupted(): Promise<void> {
    const { http, outputs, lost } = this.context
    await outputs.flush()
    await this.#read()
    if (this.#unfinished === undefined) return

    const { headers } = await describe(sourceOf(http, this.#stream), lost)
    if (!headers.has("stream-closed")) await this.#append(FINISHED, this.#unfinished, { interrupted: true })
  }

  async #runOnce(name: string, action: () => unknown): Promise<unknown> {
    const { outputs, timers } = this.context
    await this.#begin(name)
    this.#check()
    if (this.#results.has(name)) return this.#results.get(name)

    const result = await this.#act(name, action)

    // A later attempt skips the action, so its output must be stored first.
    await outputs.flush()
    await timers.flush()
    await this.#append(FINISHED, name, { result })
    return result
  }

  /** Returns the result of the action as a later attempt will read it. */
  async #act(name: string, action: () => unknown): Promise<unknown> {
    const { http, timers } = this.context
    const { bigInts } = http.options
    try {
      const returned = await timers.inStep(name, action)
      return returned === undefined ? undefined : parseJson(toJson(returned, bigInts), bigInts)
    } catch (error) {
      // The handler must get this error and no other.
      await this.#fail(name, error).catch(() => {})
      throw error
    }
  }

  /** Records the error of an action, unless the handler was told to stop. */
  async #fail(name: string, error: unknown): Promise<void> {
    this.#check()
    await this.#append(FAILED, name, { error: reasonOf(error) ?? "Retry" })
  }

  async #begin(name: string): Promise<void> {
    this.#check()
    if (!this.hasRead) await this.#read()
    if (this.#results.has(name)) return

    this.#check()
    await this.#append(STARTED, name)

    // That append has fenced earlier holders of the lease. One of them may have finished the step just before.
    if (!this.#hasFenced) await this.#read()
    this.#hasFenced = true
    await this.context.watch?.scan()
  }

  #check(): void {
    const { watch, lost } = this.context
    const signal = watch?.signal ?? lost
    signal.throwIfAborted()
  }

  async #append(type: string, stepName: string, fields?: object): Promise<void> {
    await this.context.outputs.writer(this.#stream).append({ type, stepName, event: this.key, ...fields })
  }

  async #read(): Promise<void> {
    for await (const { data } of this.#scan.matches(this.context.lost)) this.#note(data)
    this.hasRead = true
  }

  #note({ type, stepName, result, interrupted }: Record<string, unknown>): void {
    if (typeof stepName !== "string") return

    if (type === STARTED) {
      this.#unfinished = this.#results.has(stepName) ? undefined : stepName
    } else if (type === FAILED) {
      this.#unfinished = undefined
    } else if (type === FINISHED) {
      this.#unfinished = undefined
      if (!interrupted) this.#results.set(stepName, result)
    }
  }
}
