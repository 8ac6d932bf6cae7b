// Keeps the log of one chat up to date in a page, and notices when the backend of an answer has died. It only reads.

import type { Ursula } from "../../client.js"
import { isOneOf } from "../../transport/errors.js"
import { pause } from "../../transport/waking.js"
import { RUN_PATIENCE_MS } from "../../write/keepalive.js"
import { SilenceWatch, loadPatiently } from "../silence.js"
import { Log } from "./log.js"
import type { ChatStream, OnEvent, Turn } from "./log.js"

const RETRY_MS = 2000
/** How far the clock of a page may be ahead of the server's before a new page takes a running answer for dead. */
const CLOCK_SKEW_MS = 60_000
/** A page looks for its own turn among so many, because the turn can end before the response of the backend arrives. */
const RECENT_TURNS_MAX = 8
const DELETED = ["stream_not_found", "stream_gone", "bucket_not_found", "offset_gone"]

export class Feed {
  /** Nothing until the chat is loaded. */
  log: Log | undefined
  /** Why the chat cannot be read at present. */
  failure: unknown
  /** Whether the running turn has had no record for longer than its timeout, while the server has responded. */
  isSilent = false
  recent: Turn[] = []
  readonly #closed = new AbortController()
  readonly #waiters = new Set<() => void>()
  readonly #silence = new SilenceWatch(() => {
    this.isSilent = true
    this.#notify()
  })

  constructor(
    private readonly client: Ursula,
    private readonly stream: ChatStream,
    private readonly onChange: () => void,
    private readonly onError: (error: unknown) => void,
  ) {
    void this.#run()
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

  async #run(): Promise<void> {
    const { signal } = this.#closed
    while (!signal.aborted) {
      let log: Log | undefined
      try {
        let storedAt = Date.now()
        const onEvent: OnEvent = (event, { running }) => {
          storedAt = (event.kind === "data" && Number(event.time)) || storedAt
          if (running) this.#remember(running)
        }
        log = await loadPatiently(this.stream, signal, () => Log.load(this.client, this.stream, signal, onEvent))
        this.log = log
        this.failure = undefined
        // A new page cannot know of an earlier outage, which the backend may have waited out.
        this.#changed(log, Date.now() - storedAt - CLOCK_SKEW_MS - RUN_PATIENCE_MS)
        let isCut = false
        for await (const event of this.stream.follow({ from: log.next, snapshots: true, signal })) {
          // A stream that appears without its beginning can be a fork, whose history only a load finds.
          if ((isCut = event.kind === "data" && event.afterTrim === true)) break
          await log.take(event)
          this.#changed(log, 0)
        }
        if (isCut) continue
        await log.stopOrphan(signal)
        this.#changed(log, 0)
        return
      } catch (error) {
        if (signal.aborted) return
        if (log && log.next !== "start" && isOneOf(error, DELETED)) continue
        if (this.failure === undefined) this.onError(error)
        this.failure = error
        for (const check of this.#waiters) check()
        await pause(RETRY_MS, signal).catch(() => {})
      }
    }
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
