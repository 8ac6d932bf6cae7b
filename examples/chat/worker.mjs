import { last } from "ursula-client/find"
import { APPROVAL_MS, ATTEMPTS, LEASE_MS, client, model, sendMail } from "./app.mjs"

/** @typedef {import("ursula-client").LeasedTask<any>} Task */

/**
 * @param {Task} event
 * @param {AbortSignal} signal
 */
async function handle(event, signal) {
  if (event.attempt > ATTEMPTS) return end(event, "failed")

  if (event.data.type === "approved") {
    await event.step("send", () => send(event))
    return end(event, "done")
  }

  const reply = await event.step("answer", () => answer(event, signal))
  return reply.text.startsWith("Dear") ? awaitApproval(event) : end(event, "done")
}

/**
 * @param {Task} event
 * @param {AbortSignal} signal
 */
async function answer(event, signal) {
  const { turn, content: question } = event.data
  const records = await last(chatOf(event), 10, { where: "/result/question" })
  const history = records.map(({ data }) => data.result)

  const chunk = { type: "TEXT_MESSAGE_CHUNK", turn, messageId: crypto.randomUUID() }
  let text = ""
  for await (const token of model(history, question, signal)) {
    event.writer(event.stream).append({ ...chunk, delta: token })
    text += token
  }
  return { turn, question, text }
}

/** @param {Task} event */
async function send(event) {
  const [draft] = await last(chatOf(event), 1, { where: { "/result/turn": event.data.draft } })
  return sendMail(draft.data.result.text, event.data.draft)
}

/** @param {Task} event */
async function awaitApproval(event) {
  const waiting = { waiting: event.data.turn }
  const data = { type: "expired", draft: event.data.turn }
  await event.setTimer("ask", { afterMs: 0, attributes: waiting })
  await event.setTimer("approval", { afterMs: APPROVAL_MS, data, attributes: { waiting: null }, while: waiting })
  await end(event, "waiting")
}

/**
 * @param {Task} event
 * @param {string} status
 */
function end(event, status) {
  return event.setTimer("end", { afterMs: 0, data: { type: "RUN_FINISHED", turn: event.data.turn, status } })
}

/**
 * @param {Task} event
 * @returns {import("ursula-client").Stream<any>}
 */
function chatOf(event) {
  return client.stream(event.stream)
}

/** @param {import("ursula-client").Task<any>} event */
function isTurn(event) {
  return ["question", "approved"].includes(event.data?.type)
}

const deploy = new AbortController()
process.on("SIGTERM", () => deploy.abort())
const chats = client.subscription("chats")
await chats.create({ pattern: "chats/*/**", leases: "stream", leaseTtlMs: LEASE_MS, from: "start", update: true })
await chats.work(handle, {
  where: isTurn,
  interrupt: { type: "stop" },
  onInterrupt: (event) => end(event, "stopped"),
  concurrency: 16,
  retry: true,
  signal: deploy.signal,
})
