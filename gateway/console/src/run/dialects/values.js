// Gives types to the values that several dialects share: messages, results, tools and documents. Pure.

import { isJson, plain } from "../../lib/json.js"
import { addMessage, decoded, list, partsOf, text, usual } from "../messages.js"
import { Run } from "../model.js"

/**
 * @typedef {import("../model.js").Json} Json
 * @typedef {import("../model.js").Item} Item
 * @typedef {import("../model.js").Part} Part
 * @typedef {Pick<Item, "kind" | "title" | "parts" | "id" | "input" | "hasResult" | "isFailed">} Turn
 *   An item without a place in a run. That of a tool is a call, a result, or both.
 * @typedef {{ parts: Part[], callId?: string, isFailed?: boolean }} ToolResult
 */

/** Keeps results apart from calls, because `spans/pairs.js` pairs them. */
class Unpaired extends Run {
  /** @override @param {string} id @param {Part[]} parts @param {boolean} isFailed */
  result(id, parts, isFailed, name = "") {
    return Object.assign(this.add("tool", name), { id, parts, isFailed, hasResult: true })
  }
}

/** The turns in a list of messages. Anything else in it is a note. @param {Json[]} messages @returns {Turn[]} */
export function turnsOf(messages) {
  if (messages.length === 0) return []
  const run = new Unpaired()
  for (const message of messages) {
    if (!tryToAdd(run, message)) run.add("note", "unreadable message", partsOf(message))
  }
  return run.items.map(({ kind, title, parts, id, input, hasResult, isFailed }) =>
    kind === "tool" ? { kind, title, parts, id, input, hasResult, isFailed } : { kind, title, parts },
  )
}

/** @param {Run} run @param {Json} message */
function tryToAdd(run, message) {
  try {
    return addMessage(run, message)
  } catch {
    return false
  }
}

/** @param {string} role @param {Json} content */
export const said = (role, content) => (content ? turnsOf([{ role, content }]) : [])

/** The blocks in a JSON text. Other JSON is what its author wrote, and stays text. @param {Json} content */
export function blocksOrText(content) {
  const blocks = list(decoded(content))
  const keys = ["type", "text", "image", "document", "toolUse", "toolResult", "reasoningContent"]
  const areBlocks = blocks.length > 0 && blocks.every((block) => keys.some((key) => block?.[key] !== undefined))
  return areBlocks ? blocks : content
}

/** The messages in a state of LangChain, with its short forms. @param {Json} state */
export function messagesOfState(state) {
  const isPair = (/** @type {Json} */ value) => Array.isArray(value) && typeof value[0] === "string"
  const messages = [decoded(state)?.messages ?? []].flat().flatMap((message) => {
    if (typeof message === "string") return { role: "user", content: message }
    return isPair(message) ? { role: message[0], content: message[1] } : message
  })
  return turnsOf(messages)
}

/** What a tool has returned. LangChain wraps it in a message. @param {Json} value @returns {ToolResult | undefined} */
export function resultOf(value) {
  if (value === undefined || value === null) return undefined
  const object = decoded(value)
  const message = usual(object?.output ?? object)
  if (message?.role === "tool") {
    return { parts: partsOf(message.content), callId: text(message.tool_call_id), isFailed: message.status === "error" }
  }
  const blocks = typeof object === "object" ? [object].flat() : []
  if (blocks.some((block) => block?.type === "blob")) return { parts: blocks.flatMap(partsOf) }
  const isQuoted = typeof value === "string" && value[0] === '"' && isJson(value)
  return { parts: partsOf(isQuoted ? plain(value) : value) }
}

/** @param {Json} given @returns {import("../model.js").ToolDefinition} */
export function definitionOf(given) {
  const tool = given?.function ?? given
  const parameters = tool?.parameters ?? tool?.inputSchema ?? tool?.input_schema
  return { name: text(tool?.name ?? tool), description: text(tool?.description), parameters: text(parameters) }
}

/** @param {Json} given @returns {import("../model.js").RetrievedDocument} */
export function documentOf(given) {
  const metadata = decoded(given?.metadata)
  const source = text(metadata?.source ?? metadata?.file_name ?? metadata?.url ?? given?.id)
  const document = { text: text(given?.content ?? given?.page_content ?? given), source }
  return typeof given?.score === "number" ? { ...document, score: given.score } : document
}
