// The sessions of Gemini CLI. In JSON Lines, it writes a message again whenever that has changed. Pure.

import { addMessage, list, partsOf, text } from "../messages.js"

/** @import { Format, Json, Run } from "../model.js" */

/** For each message: the index of its first item, and what of it was added. */
const messages = () => /** @type {Map<string, { index: number, added: Set<string> }>} */ (new Map())

/** @type {Format} */
export function gemini(run, event) {
  const isHead = event.sessionId && event.projectHash
  if (isHead || event.type === "gemini") run.format = "gemini"
  if (run.format !== "gemini") return event.type === "user" && addRecord(run, event)
  if (isHead || event.$set) return list((event.$set ?? event).messages).every((record) => addRecord(run, record))
  const rewound = run.memory(messages).get(event.$rewindTo)
  if (!rewound) return addRecord(run, event)
  run.remove(rewound.index, "rewound")
  return true
}

/** @param {Run} run @param {Json} record */
function addRecord(run, record) {
  const { id, type, content, tokens } = record
  if (typeof id !== "string" || !record.timestamp || content === undefined || record.role) return false
  if (!/^(user|gemini|info|warning|error)$/.test(type)) return false
  const message = run.memory(messages).get(id) ?? { index: run.items.length, added: new Set() }
  run.memory(messages).set(id, message)
  const isNew = (/** @type {string} */ key) => !message.added.has(key) && !!message.added.add(key)
  for (const { subject, description } of list(record.thoughts)) {
    const thought = [subject, description].filter(Boolean).map(text).join("\n\n")
    if (isNew(`thought ${thought}`)) run.add("reasoning", "assistant", thought)
  }
  // The content can repeat the calls and results of `toolCalls`.
  const isRepeated = (/** @type {Json} */ part) =>
    (part.functionCall && record.toolCalls) || run.find("tool", text(part.functionResponse?.id) || "-")?.hasResult
  const parts = [content].flat().filter((part) => part && !isRepeated(part))
  if (parts.length > 0 && isNew(`content ${text(parts)}`)) addContent(run, type, parts)
  for (const call of list(record.toolCalls)) {
    const callId = text(call.id)
    if (isNew(`call ${callId}`) && !run.waiting(callId)) run.call(callId, text(call.name), text(call.args))
    if ((call.result || call.status === "error") && isNew(`result ${callId}`)) addOutcome(run, call)
  }
  const usage = tokens && { input: tokens.input + (tokens.tool ?? 0), output: tokens.output + (tokens.thoughts ?? 0) }
  run.use(id, usage, record.model, run.items[message.index])
  return true
}

/** @param {Run} run @param {string} type @param {Json[]} parts */
function addContent(run, type, parts) {
  if (type === "user" || type === "gemini") addMessage(run, { role: type === "user" ? "user" : "assistant", parts })
  else run.add(type === "error" ? "error" : "note", type, parts.flatMap(resultParts))
}

/** @param {Run} run @param {Json} call */
function addOutcome(run, call) {
  const parts = [call.result ?? call.resultDisplay ?? []].flat().flatMap(resultParts)
  const item = run.result(text(call.id), parts, call.status === "error")
  item.endedAt = Date.parse(call.timestamp) || item.endedAt
}

/** @param {Json} part */
function resultParts(part) {
  const response = part.functionResponse?.response
  if (response) return partsOf(response.error ?? response.output ?? response)
  return partsOf(typeof part === "string" ? part : { type: "part", ...part })
}
