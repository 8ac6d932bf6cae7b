// Runs the steps of a handler, and records them in the stream of its message.

import { JSON_TYPE } from "../transport/content.js"
import { UrsulaError } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { parseJson } from "../transport/json.js"
import { describe, sourceOf } from "../transport/sources.js"
import { Encoder } from "../write/encode.js"
import type { Watch } from "./interrupts.js"
import type { Outputs } from "./outputs.js"
import { reasonOf } from "./reasons.js"
import { Scan } from "./scans.js"
import { subscriptionOfStep } from "./task.js"
import type { Task } from "./task.js"
import type { TaskTimers } from "./timers.js"

const STARTED = "STEP_STARTED"
const FINISHED = "STEP_FINISHED"
const FAILED = "STEP_FAILED"
const NAME_LENGTH_MAX = 256

/** What the steps of a message use of its lease. */
export interface StepContext {
  http: Http
  subscription: string
  outputs: Outputs
  timers: TaskTimers
  lost: AbortSignal
  watch: Watch | undefined
}

/** What the record of a finished step says: the result of its action, or why that could not be encoded. */
interface Outcome {
  result?: unknown
  error?: unknown
}

/** Those of one attempt on one message. */
export class Steps {
  hasRead = false
  readonly #stream: string
  readonly #isOwnRecord: boolean
  readonly #scan: Scan
  readonly #results = new Map<string, Outcome>()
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
    this.#isOwnRecord = subscriptionOfStep(task.data) === context.subscription
    this.#scan = new Scan(context.http, task, { event: key })
  }

  get isRunning(): boolean {
    return this.#running !== undefined
  }

  async run(name: string, action: () => unknown): Promise<unknown> {
    if (typeof name !== "string" || typeof action !== "function") throw new TypeError("a step has a name and a function")
    if (name === "" || [...name].length > NAME_LENGTH_MAX) {
      throw new RangeError(`the name of a step has 1 to ${NAME_LENGTH_MAX} characters`)
    }
    if (this.#isOwnRecord) {
      throw new TypeError("a step on the record of a step would cause work without end: exclude these records with `where`")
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
    await this.#begin(name)
    this.#check()

    const { result, error } = this.#results.get(name) ?? (await this.#complete(name, action))
    if (error === undefined) return result
    throw new UrsulaError("invalid_result", `the step ${name} has run, but its result cannot be recorded: ${error}`)
  }

  async #complete(name: string, action: () => unknown): Promise<Outcome> {
    const { outputs, timers } = this.context
    const outcome = this.#outcomeOf(name, await this.#act(name, action))

    // A later attempt skips the action, so its output must be stored first.
    await outputs.flush()
    await timers.flush()
    await this.#append(FINISHED, name, outcome)
    this.#results.set(name, outcome)
    return outcome
  }

  async #act(name: string, action: () => unknown): Promise<unknown> {
    try {
      return await this.context.timers.inStep(name, action)
    } catch (error) {
      // The handler must get this error and no other.
      await this.#fail(name, error).catch(() => {})
      throw error
    }
  }

  /** The result of an action as a later attempt will read it. */
  #outcomeOf(stepName: string, result: unknown): Outcome {
    const { bigInts } = this.context.http.options
    try {
      const { content } = new Encoder(JSON_TYPE, bigInts).one({ type: FINISHED, stepName, event: this.key, result })
      return { result: parseJson(content, bigInts).result }
    } catch (error) {
      return { error: reasonOf(error) ?? "Error" }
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

  #note({ type, stepName, result, error, interrupted }: Record<string, unknown>): void {
    if (typeof stepName !== "string") return

    if (type === STARTED) {
      this.#unfinished = this.#results.has(stepName) ? undefined : stepName
    } else if (type === FAILED) {
      this.#unfinished = undefined
    } else if (type === FINISHED) {
      this.#unfinished = undefined
      if (!interrupted) this.#results.set(stepName, { result, error })
    }
  }
}
