// How the readers of the framework modules meet a server that cannot be reached: they wait, and blame no writer for it.

import { liveRetries } from "../read/live.js"
import { read } from "../read/reader.js"
import { UrsulaError } from "../transport/errors.js"
import type { Http } from "../transport/http.js"
import { sources } from "../transport/sources.js"
import { pause } from "../transport/waking.js"

/** A run stores something, and a reader looks for it, so many times in one timeout. */
export const BEATS_PER_TIMEOUT = 3
/** A quicker response never counts as an outage. */
const SLOW_MIN_MS = 1000
const RETRY_MS = 2000
/** The longest pause of a writer between two attempts. */
const BACKOFF_MS = 5000

/** The first load of a live reader. It has the whole patience, also in a client that has never had a response. */
export async function loadPatiently<T>(stream: object, signal: AbortSignal, load: () => Promise<T>): Promise<T> {
  const http = sources.get(stream)!.http as Http
  const retries = liveRetries(http, signal)

  for (let isFirst = true; ; isFirst = false) {
    const hasPatience = http.hasResponded
    try {
      return await (isFirst ? load() : retries.warnDuring(load()))
    } catch (error) {
      if (hasPatience || !(error instanceof UrsulaError)) throw error
      await retries.after(error)
    }
  }
}

/** A stream, and the offset up to which a reader has it. */
interface Reading {
  stream: object
  next: string
}

/** Reports a run that has stored nothing for a whole timeout in which the server has responded. It compares no clocks. */
export class SilenceWatch {
  #timer: ReturnType<typeof setTimeout> | undefined
  #checking: AbortController | undefined

  constructor(private readonly onSilent: () => void) {}

  /** @param isOverdue true if the run has already been silent for `timeoutMs`. The watch then makes a single check, at once. */
  start(reading: Reading, timeoutMs: number, isOverdue = false): void {
    const intervalMs = timeoutMs / BEATS_PER_TIMEOUT
    const checks = isOverdue ? 1 : BEATS_PER_TIMEOUT
    this.#timer = setTimeout(() => this.#check(reading, intervalMs, checks), isOverdue ? 0 : intervalMs)
  }

  cancel(): void {
    clearTimeout(this.#timer)
    this.#checking?.abort()
    this.#checking = undefined
  }

  /** Makes the first of the remaining checks. After an outage, they all begin again. */
  async #check(reading: Reading, intervalMs: number, remaining: number): Promise<void> {
    this.#checking = new AbortController()
    const { signal } = this.#checking
    const isConfirmed = await confirmsSilence(reading, intervalMs, signal).catch(() => false)
    if (signal.aborted) return

    const checks = isConfirmed ? remaining - 1 : BEATS_PER_TIMEOUT
    if (checks === 0) this.onSilent()
    else this.#timer = setTimeout(() => this.#check(reading, intervalMs, checks), intervalMs)
  }
}

/**
 * Whether the server confirms, at the first attempt and within `slowMs`, that the stream has nothing after `next`.
 * In an outage, it returns false when the server is back and the writer has had the time to notice that.
 */
async function confirmsSilence({ stream, next }: Reading, slowMs: number, signal: AbortSignal): Promise<boolean> {
  const asked = performance.now()
  const answer = await ask(stream, next, signal)
  const isPrompt = performance.now() - asked < Math.max(slowMs, SLOW_MIN_MS)
  if (answer !== "failed" && isPrompt) return answer === "silent"
  while ((await ask(stream, "now", signal)) === "failed") await pause(RETRY_MS, signal)
  await pause(BACKOFF_MS, signal)
  return false
}

async function ask(stream: object, from: string, signal: AbortSignal) {
  try {
    for await (const _ of read(sources.get(stream)!, { from, limit: 1, signal }, 0)) return "grown"
    return "silent"
  } catch {
    // The live reader of the caller reports an error that lasts.
    return "failed"
  }
}
