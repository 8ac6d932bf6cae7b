// Tells a silent writer from a server that cannot be reached, for the readers of the framework modules.

import { read } from "../read/reader.js"
import { sources } from "../transport/sources.js"
import { pause } from "../transport/waking.js"

/** A quicker response never counts as an outage. */
const SLOW_MIN_MS = 1000
const RETRY_MS = 2000
/** The longest pause of a writer between two attempts. */
const BACKOFF_MS = 5000

/**
 * Whether the server confirms, at the first attempt and within `slowMs`, that the stream has nothing after `from`.
 * In an outage, it returns false when the server is back and the writer has had the time to notice that.
 */
export async function confirmsSilence(
  stream: object,
  from: string | undefined,
  slowMs: number,
  signal: AbortSignal,
): Promise<boolean> {
  const asked = performance.now()
  const answer = await ask(stream, from, signal)
  const isPrompt = performance.now() - asked < Math.max(slowMs, SLOW_MIN_MS)
  if (answer !== "failed" && isPrompt) return answer === "silent"
  while ((await ask(stream, "now", signal)) === "failed") await pause(RETRY_MS, signal)
  await pause(BACKOFF_MS, signal)
  return false
}

async function ask(stream: object, from: string | undefined, signal: AbortSignal) {
  try {
    for await (const _ of read(sources.get(stream)!, { from, limit: 1, signal }, 0)) return "grown"
    return "silent"
  } catch {
    // The live reader of the caller reports an error that lasts.
    return "failed"
  }
}
