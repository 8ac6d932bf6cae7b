// Keeps the timer of one transcript while its agent works in this process.
//
// The SDK does not tell a store that an agent has ended, and an aborted one writes nothing. So `flush`, the garbage
// collection of the store and the normal end of the process leave the turn, which then becomes `stopped`.

import type { Stream } from "../../stream.js"
import type { Keepalive } from "../../write/keepalive.js"
import type { Timer } from "../../write/timers.js"
import { keepAlive } from "../liveness.js"

const IDLE_MS = 30_000
/** For so long, a server that does not respond delays the end of the process. */
const EXIT_MS = 5000
/** It waits, because the agent may still work, as after a flush for another session. */
const STOP: Timer = { idleMs: IDLE_MS, attributes: { status: "stopped" } }

const { process } = globalThis as { process?: Partial<Record<"on" | "off", (event: string, act: () => void) => void>> }
const active = new Set<Liveness>()
const owners = new FinalizationRegistry<Liveness>((liveness) => void liveness.leave())

export class Liveness {
  #current: { run: unknown; keepalive: Keepalive } | undefined
  /** The last cancellation, while it is in flight. */
  #cancelling: Promise<void> | undefined

  constructor(
    private readonly stream: Stream<any, any>,
    owner: object,
  ) {
    owners.register(owner, this)
  }

  get isActive(): boolean {
    return this.#current !== undefined || this.#cancelling !== undefined
  }

  keep(run: unknown): void {
    if (this.#current && this.#current.run === run) return
    this.stop()
    this.#current = { run, keepalive: keepAlive(this.stream, run, IDLE_MS, this.#cancelling) }
    if (active.size === 0) process?.on?.("beforeExit", cancelAll)
    active.add(this)
  }

  /** Ends the renewals, for a timer that the server has cancelled. */
  stop(): void {
    this.#take()?.abort()
  }

  /** Also lets the turn become `stopped`, unless it appends again. */
  leave(signal?: AbortSignal): Promise<void> {
    return this.cancel(signal, STOP)
  }

  /** Also cancels the timer. A failure loses no entry, so it is no error of the store. */
  async cancel(signal?: AbortSignal, ending?: Timer): Promise<void> {
    const cancelling = this.#take()?.cancel({ signal }, ending).catch(() => {}) ?? this.#cancelling
    this.#cancelling = cancelling
    await cancelling
    if (this.#cancelling === cancelling) this.#cancelling = undefined
  }

  #take(): Keepalive | undefined {
    const current = this.#current
    this.#current = undefined
    active.delete(this)
    if (active.size === 0) process?.off?.("beforeExit", cancelAll)
    return current?.keepalive
  }
}

function cancelAll(): void {
  for (const liveness of active) void liveness.leave(AbortSignal.timeout(EXIT_MS))
}
