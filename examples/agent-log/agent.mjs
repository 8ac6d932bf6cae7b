import { setTimeout as sleep } from "node:timers/promises"
import { ursula } from "ursula-client"

/** @typedef {{ text?: string, end?: string, stop?: boolean }} Entry */

const client = ursula(process.env.URSULA_URL || "http://127.0.0.1:4437")
/** @type {import("ursula-client").Stream<Entry>} */
const run = client.stream(`agent/${process.argv[2] ?? "run-1"}`)
const log = run.writer("agent")

const stop = new AbortController()
process.on("SIGINT", () => stop.abort())
const begin = await log.append({ text: "I begin" })

const listening = listen(begin)
const end = await work()
stop.abort()

try {
  const lost = await listening
  if (lost) throw lost
  await log.append({ end })

  if (end.startsWith("failed")) {
    console.error(end)
    process.exitCode = 1
  }
} catch (error) {
  console.error(`The log has no end, because it was deleted or is out of reach: ${error}`)
}

/** @returns {Promise<string>} how it has ended */
async function work() {
  try {
    for (let step = 1; step <= 100; step++) {
      await sleep(500, undefined, { signal: stop.signal }) // the work of the agent
      await log.append({ text: `step ${step} is done` })
    }
    return "done"
  } catch (error) {
    return stop.signal.aborted ? "stopped" : `failed: ${error}`
  }
}

/**
 * Stops the agent at the button, and when its log is gone.
 * @param {string} from
 * @returns {Promise<unknown>} the error, if there was one
 */
async function listen(from) {
  try {
    for await (const { data } of run.follow({ from, signal: stop.signal })) {
      if (data.stop) break
    }
  } catch (error) {
    if (!stop.signal.aborted) return error
  } finally {
    stop.abort()
  }
}
