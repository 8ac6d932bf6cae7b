// Whole messages and their parts, as models and SDKs write them. Pure.

import { parse, stringify } from "../lib/json.js"

/**
 * @typedef {import("./model.js").Run} Run
 * @typedef {import("./model.js").Json} Json
 * @typedef {import("./model.js").Part} Part
 * @typedef {import("./model.js").Path} Path
 */

const ROLES = new Map(Object.entries({ human: "user", ai: "assistant", gpt: "assistant", model: "assistant", toolResult: "tool" }))
const FAILURE =
  /^\s*(error\b|\w+Error:|An error occurred while|Traceback \(most|<tool_use_error>)|^(Exit code:|Process exited with code) -?[1-9]/i

/** A string as it is, and any other value as JSON. @param {Json} value @returns {string} */
export const text = (value) =>
  typeof value === "string" && value[0] !== "\ue000" ? value : value === undefined || value === null ? "" : stringify(value)

/** @param {Json} value @returns {Json[]} */
export const list = (value) => (Array.isArray(value) ? value : [])

/** The value in a text that is a JSON object or array; otherwise the value itself. @param {Json} value @returns {Json} */
export function decoded(value) {
  try {
    return typeof value === "string" && /^\s*[[{]/.test(value) ? parse(value) : value
  } catch {
    return value
  }
}

/** Whether a value says that something went wrong. @param {Json} value */
const isSet = (value) => !!value && (typeof value !== "object" || Object.keys(value).length > 0)

/** For formats that have no field for the failure of a tool. @param {Part[]} parts */
export function looksFailed([first]) {
  if (!first || FAILURE.test(first.text.slice(0, 200))) return !!first
  const value = first.text.length < 1 << 16 && /error|exit_code/i.test(first.text) ? decoded(first.text) : undefined
  return [value?.error, value?.isError, value?.metadata?.exit_code].some(isSet)
}

/** A block that is no tool call, result or reasoning. One of an unknown type is JSON. @param {Json} block @returns {Part} */
function partOf(block) {
  const content =
    typeof block === "string" ? block : (block?.text ?? block?.refusal ?? (block?.type === "text" ? block.content : undefined))
  if (typeof content === "string") return { kind: "text", text: content }
  const source = block?.source ?? block?.inlineData ?? block?.inline_data ?? block?.image_url ?? block
  const type = text(source?.media_type ?? source?.mediaType ?? source?.mimeType ?? source?.mime_type)
  const [data, url] = [source?.data ?? source?.base64 ?? source?.value ?? source?.content, source?.url ?? source?.image ?? source]
  if (/image/.test(text(block?.type) + type)) {
    if (typeof url === "string") return { kind: "image", text: url }
    if (typeof data === "string") return { kind: "image", text: /^\w+:/.test(data) ? data : `data:${type || "image/png"};base64,${data}` }
  }
  return { kind: "json", text: stringify(block) }
}

/** The result of a tool: a text, a list of blocks, or any value. @param {Json} content @returns {Part[]} */
export function partsOf(content) {
  const isBlock = (/** @type {Json} */ block) => typeof block?.type === "string" || typeof block?.text === "string"
  if (content === undefined || content === null) return []
  const parts = (list(content).length > 0 && content.every(isBlock) ? content : [content]).map(partOf)
  // A value with a member `text` has other members, too.
  return typeof content === "object" && !Array.isArray(content) && !content.type ? [{ kind: "json", text: stringify(content) }] : parts
}

/**
 * @param {Run} run
 * @param {Json} id
 * @param {Json} content
 * @param {Json} isFailed What the format says, if anything.
 * @param {Json} [name]
 */
export function addResult(run, id, content, isFailed, name) {
  const parts = partsOf(content)
  return run.result(text(id), parts, isFailed === undefined ? looksFailed(parts) : isSet(isFailed), text(name))
}

/** A message of LangChain or ShareGPT with the usual members. @param {Json} message @returns {Json} */
export function usual(message) {
  if (message?.role !== undefined) return message
  if (typeof message?.from === "string" && typeof message.value === "string") return { role: message.from, content: message.value }
  const inner = message?.kwargs ?? message?.data ?? message
  return /^(human|ai|system|tool)$/.test(text(inner?.type)) && "content" in inner ? { ...inner, role: inner.type } : message
}

/** @param {Json} message */
export const roleOf = ({ role }) => ROLES.get(role) ?? text(role)

/**
 * Adds a message with a role, or an item of OpenAI's Responses API. Returns whether it is either.
 * @param {Run} run
 * @param {Json} given
 * @param {Path} [path] Where it is in its event, if an edit there has an effect.
 */
export function addMessage(run, given, path) {
  const message = usual(given)
  if (typeof message?.role !== "string") return addItem(run, message)
  const key = "content" in message ? "content" : "parts"
  const [role, content, calls] = [roleOf(message), message[key], list(message.toolCalls ?? message.tool_calls)]
  if (content === undefined && calls.length === 0 && !message.function_call) return false
  const isBlocks = list(content).some((block) => isResult(block))
  if ((role === "tool" || role === "function") && !isBlocks) {
    const id = message.toolCallId ?? message.tool_call_id ?? message.tool_call_ids?.[0]
    const isFailed = message.isError ?? (isSet(message.error) || message.status === "error" || undefined)
    addResult(run, id, content || message.error || content, isFailed, message.toolName ?? message.name)
    return true
  }
  const count = run.items.length
  const reasoning = message.reasoning_content ?? message.reasoning
  if (reasoning && typeof reasoning === "string") run.add("reasoning", role, reasoning)
  const blocks = Array.isArray(content) ? content : [content, message.refusal].filter((block) => block)
  addBlocks(run, role, blocks, path && message === given ? { message: path, text: [...path, key] } : undefined, Array.isArray(content))
  const ids = new Set(run.items.slice(count).map(({ id }) => id))
  for (const call of [...calls, message.function_call].filter((call) => call && !(call.id && ids.has(call.id)))) {
    const { name, arguments: input, args } = call.function ?? call
    if (!run.ids.has(call.id)) run.call(text(call.id), text(name), text(input ?? args))
  }
  if (message.errorMessage)
    run.add(message.stopReason === "aborted" ? "note" : "error", text(message.stopReason), text(message.errorMessage))
  if (run.items.length === count && blocks.length + calls.length === 0) run.add("note", `${role}: an empty message`)
  const model = message.model ?? message.response_metadata?.model_name
  run.use(message.id, message.usage ?? message.usage_metadata ?? message.metadata?.totalUsage, model, run.items[count])
  return true
}

/** @param {Json} block */
const isResult = (block) =>
  /tool[_-]result$|^tool_call_response$/.test(text(block?.type)) || !!(block?.toolResult ?? block?.functionResponse)

/**
 * @param {Run} run
 * @param {string} role
 * @param {Json[]} blocks
 * @param {{ message: Path, text: Path } | undefined} edit
 * @param {boolean} isList
 */
function addBlocks(run, role, blocks, edit, isList) {
  /** @type {import("./model.js").Item | undefined} */
  let message
  for (const [index, block] of blocks.entries()) {
    if (block?.type === "step-start" || block?.text === "") continue
    if (addSpecial(run, role, block)) {
      message = undefined
      continue
    }
    const part = partOf(block)
    const hasText = message?.parts.some(({ kind }) => kind === "text")
    message ??= run.add(role === "reasoning" ? "reasoning" : "message", role)
    message.parts.push(part)
    if (part.kind !== "text") continue
    const isPlain = !hasText && typeof (isList ? block.text : block) === "string" && message.kind === "message"
    message.edit = edit && isPlain ? { ...edit, text: isList ? [...edit.text, index, "text"] : edit.text } : undefined
  }
}

/** Adds a block that is a call, a result or reasoning. @param {Run} run @param {string} role @param {Json} block */
function addSpecial(run, role, block) {
  const type = text(block?.type)
  const inner = block?.toolUse ?? block?.toolResult ?? block?.functionCall ?? block?.functionResponse ?? block
  const [id, name] = [text(inner?.tool_use_id ?? inner?.toolCallId ?? inner?.toolUseId ?? inner?.id), inner?.name ?? inner?.toolName]
  if (isResult(block)) {
    const isFailed = inner.is_error ?? inner.isError ?? (inner.status ? inner.status === "error" : inner.tool_use_id ? false : undefined)
    const output = inner.output?.value ?? inner.output
    const content = inner.content ?? inner.response ?? inner.result ?? output
    addResult(run, id, content, text(inner.output?.type).startsWith("error") || isFailed, name)
  } else if (inner !== block || block?.toolCallId || /tool_use$|^tool[_-]?call$/i.test(type)) {
    run.call(id, text(name) || type.replace(/^tool-/, ""), text(inner.input ?? inner.arguments ?? inner.args))
    if ("errorText" in inner || "output" in inner) addResult(run, id, inner.errorText ?? inner.output, "errorText" in inner)
  } else if (/thinking$|^reasoning$/.test(type) || block?.thought === true) {
    run.add("reasoning", role, text(block.thinking ?? block.reasoning ?? block.text ?? block.content) || "(not readable)")
  } else return false
  return true
}

/** The items of the Responses API that have no role. @param {Run} run @param {Json} item */
function addItem(run, item) {
  const type = text(item?.type)
  if (type.endsWith("_call_output")) addResult(run, item.call_id, item.output, undefined)
  else if (type.endsWith("_call") && (item.call_id || item.action)) {
    const call = run.call(text(item.call_id), text(item.name) || type.slice(0, -5), text(item.arguments ?? item.input ?? item.action))
    // The provider has run this tool itself.
    if (!item.call_id) run.end(call)
  } else if (type === "reasoning" && item.summary) {
    const texts = [...list(item.summary), ...list(item.content)].map((part) => text(part?.text))
    run.add("reasoning", "assistant", texts.join("\n\n") || "(not readable)")
  } else return false
  return true
}

/** Adds the messages of a list. @param {Run} run @param {Json} messages @param {Path} [path] */
export function addList(run, messages, path, skipsKnown = true) {
  for (const [index, message] of list(messages).entries()) {
    if (skipsKnown && message?.id && run.ids.has(message.id)) continue
    if (!addMessage(run, message, path && [...path, index])) run.add("note", text(message?.type) || "item", partsOf(message))
    if (skipsKnown && message?.id) run.ids.add(message.id)
  }
}
