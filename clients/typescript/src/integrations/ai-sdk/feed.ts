// Keeps the log of one chat up to date in a page, and notices when the backend of an answer has died. It only reads.

import type { UIMessage } from "ai"

import { Ursula } from "../../client.js"
import { isOneOf } from "../../transport/errors.js"
import type { Http } from "../../transport/http.js"
import { sourceFor } from "../../transport/sources.js"
import { pause } from "../../transport/waking.js"
import { attributes } from "../../write/attributes.js"
import { RUN_PATIENCE_MS } from "../../write/keepalive.js"
import { ConnectionWatch } from "../connection.js"
import { isAbandoned } from "../labels.js"
import { streamOf } from "../runs.js"
import { SilenceWatch, loadPatiently } from "../silence.js"
import { load } from "./load.js"
import { Log } from "./log.js"
import type { OnEvent, Turn } from "./log.js"
import { MISSING } from "./records.js"
import type { ChatStream } from "./records.js"

const RETRY_MS = 2000
/** How far the clock of a page may be ahead of the server's before a new page takes a running answer for dead. */
const CLOCK_SKEW_MS = 60_000
/** A page looks for its own turn among so many, because the turn can end before the response of the backend arrives. */
const RECENT_TURNS_MAX = 8

/** Which chat a page shows, and how much of it at first. */
export interface Shown {
  client: Ursula
  name: string
  last: number
}

export class Feed {
  /** Nothing until the chat is loaded. */
  log: Log | undefined
  /** Why the chat cannot be read at present. */
  failure: unknown
  /** Whether the running turn has had no record for longer than its timeout, while the server has responded. */
  isSilent = false
  /** Whether the chat was deleted while this page was open, or is kept only for its forks. */
  isDeleted = false
  recent: Turn[] = []
  readonly connection = new ConnectionWatch(() => this.onChange())
  readonly #client: Ursula
  readonly #stream: ChatStream
  readonly #last: number
  /** The change of the log that is under way. */
  #changing: Promise<unknown> = Promise.resolve()
  readonly #closed = new AbortController()
  readonly #waiters = new Set<() => void>()
  readonly #silence = new SilenceWatch(() => {
    this.isSilent = true
    this.#notify()
  })

  constructor(
    { client, name, last }: Shown,
    private readonly onChange: () => void,
    private readonly onError: (error: unknown) => void,
  ) {
    this.#client = new Ursula(this.connection.observe(sourceFor(client, "client").http as Http))
    this.#stream = streamOf(this.#client, name)
    this.#last = last
    void this.#run()
  }

  /** Adds a page of earlier messages to the log. `onLoaded` gets them with the messages so far, before the log changes again. */
  loadEarlier(onLoaded: (earlier: UIMessage[], before: UIMessage[]) => void): Promise<void> {
    return this.#inOrder(async () => {
      const { log } = this
      if (!log?.hasEarlier) return

      const before = log.messages
      const earlier = await log.loadEarlier(this.#last)
      if (log === this.log) onLoaded(earlier, before)
      this.#notify()
    })
  }

  /** Resolves when a condition holds. Rejects with the reason of the signal, or if the chat cannot be read. */
  until(holds: () => unknown, signal: AbortSignal): Promise<void> {
    return new Promise((resolve, reject) => {
      const check = () => {
        const error = signal.reason ?? this.#closed.signal.reason ?? this.failure
        if (error === undefined && !holds()) return
        this.#waiters.delete(check)
        signal.removeEventListener("abort", check)
        if (error === undefined) resolve()
        else reject(error)
      }
      this.#waiters.add(check)
      signal.addEventListener("abort", check)
      check()
    })
  }

  close(): void {
    this.#closed.abort()
    this.#silence.cancel()
    for (const check of this.#waiters) check()
  }

  #inOrder(change: () => Promise<void>): Promise<void> {
    const changed = this.#changing.then(change)
    this.#changing = changed.catch(() => {})
    return changed
  }

  async #run(): Promise<void> {
    const { signal } = this.#closed

    while (!signal.aborted) {
      let log: Log | undefined
      try {
        log = await this.#load(signal)
        if (await this.#follow(log, signal)) return
      } catch (error) {
        if (signal.aborted) return

        const hasChanged = log !== undefined && log.next !== "start" && isOneOf(error, [...MISSING, "offset_gone"])
        if (hasChanged) this.isDeleted = isOneOf(error, MISSING)
        else await this.#fail(error, signal)
      }
    }
  }

  async #load(signal: AbortSignal): Promise<Log> {
    let storedAt = Date.now()
    const onEvent: OnEvent = (event, { running }) => {
      storedAt = Number(event.time) || storedAt
      if (running) this.#remember(running)
    }

    const log = await loadPatiently(this.#stream, signal, () => load(this.#client, this.#stream, { last: this.#last, signal, onEvent }))
    const silenceMs = Date.now() - storedAt
    const isGivenUp = log.running && silenceMs > log.running.timeoutMs && (await this.#isMarkedDead(log.running, signal))

    this.log = log
    this.failure = undefined
    this.isDeleted &&= log.next === "start"
    this.connection.set("live")

    // A new page cannot know of an earlier outage, which the backend may have waited out.
    this.#changed(log, isGivenUp ? Infinity : silenceMs - CLOCK_SKEW_MS - RUN_PATIENCE_MS)
    return log
  }

  /** Whether the timer of the server has marked a turn as failed. */
  async #isMarkedDead({ id }: Turn, signal: AbortSignal): Promise<boolean> {
    const stored = await attributes(this.#stream, { signal }).catch(() => undefined)

    return stored !== undefined && isAbandoned(stored.attributes, id)
  }

  /** Returns true at the end of a closed stream, and false if the chat must be loaded again. */
  async #follow(log: Log, signal: AbortSignal): Promise<boolean> {
    for await (const event of this.#stream.follow({ from: log.next, signal })) {
      // A stream that appears without its beginning can be a fork, whose history only a load finds.
      if (event.afterTrim) return false

      await this.#inOrder(() => log.take(event))
      this.isDeleted = false
      this.#changed(log, 0)
    }

    await this.#inOrder(() => log.stopOrphan())
    this.connection.set("closed")
    this.#changed(log, 0)
    return true
  }

  async #fail(error: unknown, signal: AbortSignal): Promise<void> {
    if (isOneOf(error, ["stream_gone"])) {
      this.isDeleted = true
      this.failure = undefined
      this.log = new Log(this.#stream, this.#last)
      this.connection.set("closed")
      this.#changed(this.log, 0)
    } else {
      if (this.failure === undefined) this.onError(error)
      this.failure = error
      this.connection.set("offline")
      this.#notify()
    }

    await pause(RETRY_MS, signal).catch(() => {})
  }

  #remember(turn: Turn): void {
    if (this.recent.at(-1) !== turn) this.recent = [...this.recent.slice(1 - RECENT_TURNS_MAX), turn]
  }

  #changed(log: Log, silenceMs: number): void {
    if (this.#closed.signal.aborted) return
    this.#silence.cancel()
    this.isSilent = false

    const { running } = log
    if (running) {
      this.#remember(running)
      this.#silence.start(log, running.timeoutMs, silenceMs >= running.timeoutMs)
    }
    this.#notify()
  }

  #notify(): void {
    for (const check of this.#waiters) check()
    this.onChange()
  }
}
