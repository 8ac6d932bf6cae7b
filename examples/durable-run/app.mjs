import { ursula } from "ursula-client"

export const client = ursula(process.env.URSULA_URL || "http://127.0.0.1:4437")
export const APPROVAL_MS = 86_400_000
export const SLEEP_MS = 2000
export const LEASE_MS = 30_000
export const ATTEMPTS = 20
const tried = new Set()

class ConnectionError extends Error {}

/** @param {string} prompt */
export async function* model(prompt) {
  yield* ["Dear", " Ada"]
}

/**
 * @param {string} text
 * @param {string} idempotencyKey
 */
export async function sendMail(text, idempotencyKey) {
  if (!tried.has(idempotencyKey)) {
    tried.add(idempotencyKey)
    throw new ConnectionError("the mail server is away")
  }
  return "sent"
}
