import { setTimeout as sleep } from "node:timers/promises"
import { ursula } from "ursula-client"

/** @typedef {{ text?: string, end?: string, stop?: boolean }} Entry */

const client = ursula(process.env.URSULA_URL || "http://127.0.0.1:4437")
/** @type {import("ursula-client").Stream<Entry>} */
const run = client.stream(`agent/${process.argv[2] ?? "run-1"}`)
const log = run.writer("agent")

const stop = new AbortController()
process.on("SIGINT", () => stop.abort())
listen(await log.append({ text: "I begin" }))

try {
  for (let step = 1; step <= 100; step++) {
    await sleep(500, undefined, { signal: stop.signal }) // the work of the agent
    log.append({ text: `step ${step} is done` })
  }
  log.append({ end: "done" })
} catch (error) {
  log.append({ end: stop.signal.aborted ? "stopped" : `failed: ${error}` })
  if (!stop.signal.aborted) throw error
} finally {
  stop.abort()
  await log.flush()
}

/** @param {string} from */
async function listen(from) {
  try {
    for await (const { data } of run.follow({ from, signal: stop.signal })) {
      if (data.stop) stop.abort()
    }
  } catch (error) {
    if (!stop.signal.aborted) throw error
  }
}
