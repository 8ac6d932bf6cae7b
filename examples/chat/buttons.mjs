/** @typedef {import("ursula-client").Stream} Stream */

/**
 * @param {Stream} chat
 * @param {string} text
 */
export function ask(chat, text) {
  return chat.append({ type: "question", turn: crypto.randomUUID(), role: "user", content: text })
}

/** @param {Stream} chat */
export function stop(chat) {
  return chat.append({ type: "stop" })
}

/**
 * @param {Stream} chat
 * @param {string} draft
 */
export function approve(chat, draft) {
  const data = { type: "approved", turn: crypto.randomUUID(), draft }
  return chat.setTimer("approval", { afterMs: 0, data, attributes: { waiting: null }, while: { waiting: draft } })
}

/**
 * @param {Stream} chat
 * @param {string} draft
 */
export function deny(chat, draft) {
  const data = { type: "denied", draft }
  return chat.setTimer("approval", { afterMs: 0, data, attributes: { waiting: null }, while: { waiting: draft } })
}
