// The tool calls and results of ShareGPT. They have no ids. Its other turns are ordinary messages. Pure.

import { addResult, decoded, list, text } from "../messages.js"

/** @import { Format } from "../model.js" */

/** The ids that the calls of the last turn were given, until their results come. */
const turn = () => ({ ids: /** @type {string[]} */ ([]) })

/** @type {Format} */
export function shareGpt(run, { from, value }) {
  if (typeof from !== "string" || value === undefined) return false
  const state = run.memory(turn)
  if (from === "function_call") {
    for (const call of [decoded(value)].flat()) {
      const id = `call ${run.items.length}`
      run.call(id, text(call?.name), text(call?.arguments ?? call))
      state.ids.push(id)
    }
    return true
  }
  const ids = state.ids.splice(0)
  if (from !== "observation") return false
  const results = ids.length > 1 ? list(decoded(value)) : [value]
  if (results.length === ids.length) {
    for (const [index, id] of ids.entries()) addResult(run, id, results[index], undefined)
  } else {
    addResult(run, "-", value, undefined, "observation")
  }
  run.endAll()
  return true
}
