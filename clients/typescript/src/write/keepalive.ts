// Renews the idle timer that marks a run as failed when its process dies. Writers and framework modules share it.
//
// All writers of a stream share the id of the timer, so that of a dead predecessor is replaced and marks no successor. Its
// condition names its writer, so an orderly end leaves the timer of a successor. See docs/adr/0071-timers.md.

import { Connection } from "../transport/connection.js"
import { UrsulaError, ignoring, isOneOf } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { randomName, unref } from "../transport/runtime.js"
import type { Source } from "../transport/sources.js"
import { waking } from "../transport/waking.js"
import { senderOf } from "./sender.js"
import { cancelTimer, renewTimer, setTimer } from "./timers.js"
import type { Timer, TimerCall } from "./timers.js"

export const ABANDONED = { status: "failed", error: "abandoned" } as const
/** The default patience of a run. With that of a client, it would give up just before an outage of 5 minutes ends. */
export const RUN_PATIENCE_MS = 600_000

const ID = "alive"
/** The id of the timer that breaks the condition of a writer's own timer. */
const END_ID = "alive-end"
const RUNNING = { status: "running" }
const RENEWALS_PER_IDLE_TIME = 3
/** Keeps a long idle time within the range of `setTimeout`. */
const INTERVAL_MS_MAX = 3_600_000
const TIMEOUT_MS_MAX = 10_000
/** There is no backoff: after an outage, the server waits for only one idle time. */
const RETRY_MS = 1000
/** The number of refused renewals that causes a warning. Fewer can come from a token that is being replaced. */
const WARN_REFUSALS = 3
/** The stream has ended, or belongs to a later writer. */
const ENDED = ["stream_not_found", "stream_gone", "stream_closed", "bucket_not_found", "producer_epoch_stale"]

export interface KeepaliveOptions {
  timer: Timer & { idleMs: number }
  /** Whether a writer begins and ends a run in the attributes. */
  setsStatus?: boolean
  /** Whether the run has ended without a call of `stop`. */
  isOver?(): boolean
  producer?(): TimerCall["producer"]
  /** Tries to make the condition of the timer hold again. Returns whether it does. */
  revive?(signal: AbortSignal): Promise<boolean>
}

export class Keepalive {
  readonly #intervalMs: number
  /** An attribute that exists only for a moment, at the orderly end of a writer. */
  readonly #endFlag: string
  /** The part of each condition that names a writer. */
  readonly #own: object
  /** Whether the server has ever accepted the timer. */
  #wasSet = false
  /** Whether it may have done so. */
  #mayBeSet = false
  /** Whether the last timer of a writer held only while the status was `running`. */
  #hasCondition = false
  /** Since the last successful renewal. */
  #refusals = 0
  #isStopped = false
  #unschedule: (() => void) | undefined
  #inFlight: Promise<void> | undefined
  #connection: Connection | undefined

  constructor(
    private readonly source: Source<Http>,
    private readonly options: KeepaliveOptions,
  ) {
    this.#intervalMs = Math.min(options.timer.idleMs / RENEWALS_PER_IDLE_TIME, INTERVAL_MS_MAX)

    const name = randomName()
    this.#endFlag = `ending-${name}`
    this.#own = options.setsStatus ? { run: name } : { [this.#endFlag]: null }
  }

  /** Sets the timer or throws, and renews it from then on. */
  async start(call: TimerCall): Promise<void> {
    if (this.options.setsStatus) {
      await this.#setIfMet({ afterMs: 0, attributes: { ...RUNNING, ...this.#own, error: null } }, call)
      this.#hasCondition = true
    }

    await this.#set(call)
    this.#schedule(this.#intervalMs)
  }

  /**
   * The same in the background. It ends silently if the server or the token does not allow the timer.
   * @param after the cancellation of an earlier timer, which must not hit this one
   */
  startIfPossible(after?: Promise<void>): void {
    this.#inFlight = after ? after.then(() => this.#tick()) : this.#tick()
  }

  /** Ends the renewals and leaves the timer. Resolves when no request is in flight. */
  async stop(): Promise<void> {
    this.#isStopped = true
    this.#unschedule?.()
    await this.#inFlight
  }

  /** Ends the renewals and a request in flight, after a close or a final status has cancelled the timer. */
  abort(): void {
    void this.stop()
    this.#connection?.end()
  }

  /**
   * Ends the renewals, and cancels the timer unless a later writer has it.
   * @param ending replaces the timer of a framework module. By default it fires at once, and changes nothing.
   */
  async cancel(call: TimerCall = {}, ending: Timer = { afterMs: 0, attributes: RUNNING }): Promise<void> {
    // A renewal in flight could set the timer again.
    await this.stop()
    if (!this.#mayBeSet) return

    const cancel = () => this.#end({ ...call, producer: this.options.producer?.() }, ending)
    await senderOf(this.source.http).pacers.timers.run(cancel).catch(ignoring(...ENDED))
  }

  async #end(call: TimerCall, ending: Timer): Promise<void> {
    const { timer, setsStatus } = this.options

    if (timer.while) {
      // Unlike a cancellation, a timer has a condition, and so spares a later run.
      await this.#setIfMet({ ...ending, while: timer.while }, call)
    } else if (setsStatus) {
      await this.#endRun(call)
    } else {
      await this.#cancelOwn(call)
    }
  }

  /** Spares a later run and a final status of the program, but not the mark of a freeze. */
  async #endRun(call: TimerCall): Promise<void> {
    const attributes = { status: "done", error: null }

    for (const before of [RUNNING, ABANDONED]) {
      if (await this.#setIfMet({ afterMs: 0, attributes, while: { ...before, ...this.#own } }, call)) return
    }
  }

  /** The flag cancels the timer only if its condition names this writer. */
  async #cancelOwn(call: TimerCall): Promise<void> {
    try {
      await setTimer(this.source, END_ID, { afterMs: 0, attributes: { [this.#endFlag]: true } }, call)
    } catch (error) {
      if (!isOneOf(error, ["too_many_timers", "attributes_too_large"])) throw error
      // A successor sets its timer again with its next renewal.
      return cancelTimer(this.source, ID, call)
    }

    // Neither a takeover nor a close refuses a patch.
    const { signal, patienceMs } = call
    const headers = { "content-type": "application/merge-patch+json" }
    const body = JSON.stringify({ [this.#endFlag]: null })
    await this.source.http.send(`/__ds/attributes${this.source.path}`, { method: "PATCH", headers, body, signal, patienceMs })
  }

  #schedule(ms: number): void {
    if (this.#isStopped) return

    const renew = () => {
      this.#unschedule?.()
      this.#inFlight = this.#tick()
    }
    const timer = setTimeout(renew, Math.max(ms, 0))
    unref(timer)
    // The server may have marked the run during a sleep that this timer has not counted.
    const unwatch = waking.watch(renew)

    this.#unschedule = () => {
      clearTimeout(timer)
      unwatch()
    }
  }

  async #tick(): Promise<void> {
    if (this.options.isOver?.()) return
    const startedAt = performance.now()
    const connection = new Connection()
    this.#connection = connection
    let intervalMs = this.#intervalMs
    // Only a renewal must end within its interval.
    const timeoutMs = this.#wasSet ? Math.min(0.9 * intervalMs, TIMEOUT_MS_MAX) : TIMEOUT_MS_MAX
    try {
      const renewal = senderOf(this.source.http).pacers.timers.run(() => this.#renew(connection.signal))
      await connection.within(timeoutMs, renewal)
      this.#refusals = 0
    } catch (error) {
      if (isOneOf(error, ENDED)) return
      if (!this.#wasSet && isLasting(error)) {
        this.#mayBeSet = false
        return
      }
      this.#noteFailure(error)
      intervalMs = Math.min(intervalMs, RETRY_MS)
    } finally {
      connection.end()
    }
    this.#schedule(startedAt + intervalMs - performance.now())
  }

  /** Warns once of refusals. An outage does not count, because it fires no timer. */
  #noteFailure(error: unknown): void {
    if (!(error instanceof UrsulaError)) return
    const isRefused = error.status >= 400 && error.status < 500
    if (!isRefused && error.code !== "token_unavailable") return
    this.#refusals += 1
    if (this.#refusals !== WARN_REFUSALS) return
    const name = decodeURIComponent(this.source.path.slice(1))
    console.warn(`ursula: cannot renew the timer of ${name}, so its run may be marked as abandoned: ${error.message}`)
  }

  /** Also sets a timer that is missing, as after the process was frozen. */
  async #renew(signal: AbortSignal): Promise<void> {
    const call = { signal, isSingleAttempt: true, producer: this.options.producer?.() }
    if (this.#wasSet && (await renewTimer(this.source, ID, call))) return
    if (this.#isStopped || (await this.#set(call))) return
    if (!this.#isStopped && (await this.options.revive?.(signal))) await this.#set(call)
  }

  /** Returns whether the timer is set. A writer takes back a mark, and spares a status that follows `running`. */
  async #set(call: TimerCall): Promise<boolean> {
    const timer = { ...this.options.timer, attributes: ABANDONED }
    // Framework modules have their own condition.
    if (timer.while) return this.#setIfMet(timer, call)
    const whileRunning = { ...timer, while: { ...RUNNING, ...this.#own } }
    if (await this.#setIfMet(whileRunning, call)) {
      this.#hasCondition = true
      return true
    }
    const attributes = { status: this.#hasCondition ? "running" : null, error: null }
    const wasMarked = await this.#setIfMet({ afterMs: 0, attributes, while: { ...ABANDONED, ...this.#own } }, call)
    if (!this.#hasCondition) return this.#setIfMet({ ...timer, while: this.#own }, call)
    return wasMarked && this.#setIfMet(whileRunning, call)
  }

  /** Returns false if the condition of the timer does not hold. */
  async #setIfMet(timer: Timer, call: TimerCall): Promise<boolean> {
    this.#mayBeSet = true
    try {
      await setTimer(this.source, ID, timer, call)
    } catch (error) {
      if (isOneOf(error, ["timer_condition_unmet"])) return false
      throw error
    }
    this.#wasSet = true
    return true
  }
}

/** After a 401, the next attempt has a new token. */
function isLasting(error: unknown): boolean {
  return error instanceof UrsulaError && error.retry === "no" && error.status !== 401
}
