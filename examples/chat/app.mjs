import { setTimeout as sleep } from "node:timers/promises"
import { ursula } from "ursula-client"

export const client = ursula(process.env.URSULA_URL || "http://127.0.0.1:4437")
export const APPROVAL_MS = 86_400_000
export const LEASE_MS = 10_000
export const ATTEMPTS = 10

const ANSWERS = new Map([
  ["Write to Ada", ["Dear", " Ada"]],
  ["Who is she?", ["A", " programmer"]],
  ["Sing", Array(100_000).fill(" la")],
])

/**
 * @param {object[]} history
 * @param {string} question
 * @param {AbortSignal} signal
 */
export async function* model(history, question, signal) {
  for (const token of ANSWERS.get(question) ?? ["I", " know", " only", " three", " answers"]) {
    await sleep(50, undefined, { signal })
    yield token
  }
}

/**
 * @param {string} text
 * @param {string} idempotencyKey
 */
export async function sendMail(text, idempotencyKey) {
  return "sent"
}
