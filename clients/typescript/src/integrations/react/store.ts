// What a hook shows, kept up to date while a component subscribes. It imports no React, and sends nothing before that.

import { pause } from "../../transport/waking.js"
import { ConnectionWatch } from "../connection.js"
import type { ConnectionState } from "../connection.js"

/** What each hook returns beside its content. */
export interface Progress {
  /** True until the first content or the first error. */
  loading: boolean
  /** Why the content is missing or old. The hook tries again by itself. */
  error: Error | undefined
  connection: ConnectionState
}

const RETRY_MIN_MS = 1000
const RETRY_MAX_MS = 30_000

export abstract class Store<C> {
  /** Whether its last component has left. */
  hasStopped = false
  readonly #listeners = new Set<() => void>()
  #running: AbortController | undefined
  #initial: (Progress & C) | undefined
  #shown: (Progress & C) | undefined
  #isChanged = false

  /** Keeps the content up to date until the signal. */
  protected abstract run(signal: AbortSignal): Promise<void>

  protected abstract progress(): Progress

  protected abstract content(): C

  /** What a server renders, and a page while it takes that over. */
  readonly initial = (): Progress & C => (this.#initial ??= this.#snapshot())

  readonly current = (): Progress & C => this.#shown ?? this.initial()

  readonly subscribe = (listener: () => void): (() => void) => {
    this.initial()
    this.#listeners.add(listener)

    if (!this.#running) {
      this.#running = new AbortController()
      void this.run(this.#running.signal)
    }

    return () => {
      this.#listeners.delete(listener)
      // Strict mode subscribes again at once.
      setTimeout(() => this.#stopIfUnused())
    }
  }

  /** All changes of one task become one render. */
  protected changed(): void {
    if (this.#isChanged) return
    this.#isChanged = true

    setTimeout(() => {
      this.#isChanged = false
      this.#shown = this.#snapshot()
      for (const listener of this.#listeners) listener()
    })
  }

  #snapshot(): Progress & C {
    return { ...this.content(), ...this.progress() }
  }

  #stopIfUnused(): void {
    if (this.#listeners.size > 0) return

    this.#running?.abort()
    this.#running = undefined
    this.hasStopped = true
  }
}

/** A store that loads its content and then follows it, and begins again after an error. */
export abstract class ReadingStore<C> extends Store<C> {
  protected readonly connection = new ConnectionWatch(() => this.changed())
  #loading = true
  #error: Error | undefined
  #failures = 0

  /** Calls `loaded` when it has the content. Returns at the end of a closed stream. */
  protected abstract read(signal: AbortSignal): Promise<void>

  protected loaded(): void {
    this.#loading = false
    this.#error = undefined
    this.connection.set("live")
    this.changed()
  }

  protected override progress(): Progress {
    return { loading: this.#loading, error: this.#error ?? this.connection.error, connection: this.connection.state }
  }

  protected override async run(signal: AbortSignal): Promise<void> {
    this.connection.set("connecting")

    while (!signal.aborted) {
      const attempt = new AbortController()
      const began = Date.now()
      try {
        await this.read(AbortSignal.any([signal, attempt.signal]))
        return this.connection.set("closed")
      } catch (error) {
        attempt.abort()
        if (Date.now() - began > RETRY_MAX_MS) this.#failures = 0
        if (!signal.aborted) await this.#fail(error as Error, signal)
      }
    }
  }

  async #fail(error: Error, signal: AbortSignal): Promise<void> {
    this.#loading = false
    this.#error = error
    this.connection.set("offline")
    this.changed()

    await pause(Math.min(RETRY_MIN_MS * 2 ** this.#failures++, RETRY_MAX_MS), signal).catch(() => {})
  }
}
