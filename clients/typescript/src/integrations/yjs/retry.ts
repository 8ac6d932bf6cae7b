// Repeats an operation for any time, because an editor can be offline for any time.

import { UrsulaError } from "../../transport/errors.js"
import { pauseMs } from "../../transport/retries.js"
import { pause } from "../../transport/waking.js"

/** Calls `attempt` again whenever the client has lost its patience with a temporary failure. */
export async function persistently<R>(signal: AbortSignal, attempt: () => Promise<R>): Promise<R> {
  for (let failures = 0; ; failures += 1) {
    try {
      const result = await attempt()
      signal.throwIfAborted()
      return result
    } catch (error) {
      signal.throwIfAborted()
      if (!(error instanceof UrsulaError) || error.retry === "no") throw error
      await pause(pauseMs(failures, error), signal)
    }
  }
}
