import { attributes, last } from "ursula-client/find"
import { APPROVAL_MS, ATTEMPTS, LEASE_MS, SLEEP_MS, client, model, sendMail } from "./app.mjs"
import { change } from "./buttons.mjs"

/** @typedef {import("ursula-client").LeasedTask<any>} Task */

/** @param {Task} event */
async function handle(event) {
  const { status = "running" } = (await attributes(client.stream(event.stream))).attributes // a fork has none
  switch (`${status} ${event.data.stepName ?? event.data.type}`) {
    case "running question":
      return step(event, "draft", draft)
    case "running draft":
      return event.setTimer("ask", { afterMs: 0, ...change("asked", "waiting") })
    case "waiting asked": {
      const expired = change("RUN_FINISHED", "expired")
      return event.setTimer("approval", { afterMs: APPROVAL_MS, ...expired, close: true, while: { status: "waiting" } })
    }
    case "running approved":
      return event.setTimer("sleep", { afterMs: SLEEP_MS, data: { type: "woke" } })
    case "running woke":
      return step(event, "send", send)
    case "running send":
      return event.setTimer("end", { afterMs: 0, ...change("RUN_FINISHED", "done"), close: true })
  }
}

/**
 * @param {Task} event
 * @param {string} name
 * @param {(event: Task) => Promise<string>} action
 */
function step(event, name, action) {
  if (event.attempt > ATTEMPTS) {
    return event.setTimer("end", { afterMs: 0, ...change("RUN_FINISHED", "failed", `step ${name} failed`), close: true })
  }
  return event.step(name, () => action(event))
}

/** @param {Task} event */
async function send(event) {
  /** @type {import("ursula-client").Stream<any>} */
  const run = client.stream(event.stream)
  const where = { "/type": "STEP_FINISHED", "/stepName": "draft" }
  const [record] = await last(run, 1, { where })
  return sendMail(record.data.result, event.stream)
}

/** @param {Task} event */
async function draft(event) {
  const chunk = { type: "TEXT_MESSAGE_CHUNK", messageId: crypto.randomUUID() }
  let text = ""
  for await (const token of model(event.data.content)) {
    event.writer(event.stream).append({ ...chunk, delta: token })
    text += token
  }
  return text
}

/** @param {import("ursula-client").Task<any>} event */
function isWork(event) {
  return event.data !== null && !["STEP_STARTED", "STEP_FAILED", "TEXT_MESSAGE_CHUNK"].includes(event.data.type)
}

const deploy = new AbortController()
process.on("SIGTERM", () => deploy.abort())
const runs = client.subscription("runs")
await runs.create({ pattern: "runs/*", leases: "stream", leaseTtlMs: LEASE_MS, from: "start", update: true })
await runs.work(handle, { where: isWork, concurrency: 16, retry: true, signal: deploy.signal })
