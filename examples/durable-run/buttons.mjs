/** @typedef {import("ursula-client").Stream} Stream */

/**
 * @param {Stream} run
 * @param {string} prompt
 */
export function start(run, prompt) {
  const question = { type: "question", role: "user", content: prompt }
  return run.create({ messages: [question], attributes: { status: "running" } })
}

/** @param {Stream} run */
export function approve(run) {
  return run.setTimer("approval", { afterMs: 0, ...change("approved", "running"), while: { status: "waiting" } })
}

/** @param {Stream} run */
export function stop(run) {
  return run.setTimer("stop", { afterMs: 0, ...change("RUN_FINISHED", "stopped"), close: true })
}

/**
 * @param {string} type
 * @param {string} status
 * @param {string | null} error
 */
export function change(type, status, error = null) {
  return { data: { type, status }, attributes: { status, error } }
}
