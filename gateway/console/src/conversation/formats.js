// Turns events into a conversation. A format is a function that returns whether it knew the event. Pure.

import { fields, members, pick, plain, stringOf } from "../lib/json.js"
import { isFailedResult, isSet, meaningOf } from "../stream/meaning.js"
import { Turns } from "./turns.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {(turns: Turns, entry: Entry, event: Map<string, string>) => boolean} Format
 */

/** @type {Format[]} */
const FORMATS = [agUi, aiSdk, openAiItem, wholeMessage, wrapped, removal]

/** @param {Entry[]} entries */
export function conversationOf(entries) {
  const turns = new Turns()
  for (const entry of entries) FORMATS.some((format) => format(turns, entry, meaningOf(entry).fields))
  return turns.list
}

/** @param {Map<string, string>} event @returns {(key: string) => string} */
const textsOf = (event) => (key) => plain(event.get(key) ?? "")

/** The events of AG-UI. @type {Format} */
function agUi(turns, entry, event) {
  const get = textsOf(event)
  const type = get("type")
  const [, family, phase] = /^(TEXT_MESSAGE|REASONING_MESSAGE|TOOL_CALL)_(START|CONTENT|ARGS|CHUNK|END)$/.exec(type) ?? []
  if (family) {
    const kind = family === "TOOL_CALL" ? "tool" : family === "TEXT_MESSAGE" ? "message" : "reasoning"
    const id = get(kind === "tool" ? "toolCallId" : "messageId") || turns.lastId(kind)
    const title = kind === "tool" ? get("toolCallName") || "tool" : get("role") || "assistant"
    const turn = phase === "START" ? turns.begin(entry, kind, id, title) : turns.extend(entry, kind, id, title)
    // A chunk with a name or a role begins its turn.
    if (phase === "CHUNK" && turn.first === entry) turn.isCut = !event.has("role") && !event.has("toolCallName") && !event.has("messageId")
    turns.messages.add(id)
    turn.text += get("delta")
    if (phase === "END" && kind !== "tool") turn.isOpen = false
  } else if (type === "TOOL_CALL_RESULT") {
    turns.messages.add(get("messageId"))
    turns.finishTool(entry, get("toolCallId"), get("content"), isFailedResult(get("content")))
  } else if (type === "RUN_STARTED" || type === "MESSAGES_SNAPSHOT") {
    const messages = event.get("messages") ?? pick(event.get("input"), ["messages"])
    for (const [, message] of members(messages ?? "")) wholeMessage(turns, entry, fields(message))
  } else if (type === "RUN_ERROR" || type === "SUBAGENT_ERROR") turns.add(entry, "error", get("code") || "error", get("message"))
  else if (type === "STEP_STARTED") turns.add(entry, "note", get("stepName"))
  else if (type === "SUBAGENT_STARTED") turns.add(entry, "note", get("name"))
  else if (type !== "RUN_FINISHED") return false
  if (type === "RUN_FINISHED" || type === "RUN_ERROR") turns.closeAll()
  return true
}

/** The chunks of the AI SDK's UI message stream. @type {Format} */
function aiSdk(turns, entry, event) {
  const get = textsOf(event)
  const [type, callId] = [get("type"), get("toolCallId")]
  const [, family, phase] = /^(text|reasoning)-(start|delta|end)$/.exec(type) ?? []
  const tool = () => turns.extend(entry, "tool", callId, get("toolName") || "tool")
  if (family) {
    const kind = family === "text" ? "message" : "reasoning"
    const turn = phase === "start" ? turns.begin(entry, kind, get("id"), "assistant") : turns.extend(entry, kind, get("id"), "assistant")
    turn.text += get("delta")
    turn.isOpen = phase !== "end"
  } else if (type === "tool-input-start") turns.begin(entry, "tool", callId, get("toolName"))
  else if (type === "tool-input-delta") tool().text += get("inputTextDelta")
  else if (type === "tool-input-available" || type === "tool-input-error") {
    const turn = tool().isOpen ? tool() : turns.begin(entry, "tool", callId, get("toolName"))
    Object.assign(turn, { text: event.get("input") ?? "", isCut: false })
    if (event.has("errorText")) turns.finishTool(entry, callId, get("errorText"), true)
  } else if (type === "tool-output-available") turns.finishTool(entry, callId, get("output"), false)
  else if (type === "tool-output-error") turns.finishTool(entry, callId, get("errorText"), true)
  else if (type === "tool-output-denied") turns.finishTool(entry, callId, "The call was denied.", false)
  else if (type === "error" && event.has("errorText")) turns.add(entry, "error", "error", get("errorText"))
  else if (type === "start" && event.has("messageId")) turns.messages.add(get("messageId"))
  else if (type === "finish" || type === "abort" || type === "chat-end") turns.closeAll()
  else return false
  return true
}

/** The items of OpenAI's Responses API that have no role. @type {Format} */
function openAiItem(turns, entry, item) {
  const get = textsOf(item)
  const type = get("type")
  if (type === "function_call" && item.has("call_id")) turns.begin(entry, "tool", get("call_id"), get("name")).text = get("arguments")
  else if (type === "function_call_output") turns.finishTool(entry, get("call_id"), get("output"), isFailedResult(get("output")))
  else if (type === "reasoning" && item.has("summary")) {
    const parts = [...members(item.get("summary") ?? ""), ...members(item.get("content") ?? "")]
    if (parts.length) turns.add(entry, "reasoning", "assistant", parts.map(([, part]) => plain(pick(part, ["text"]) ?? "")).join("\n\n"))
  } else return false
  return true
}

/** What our modules for OpenAI Agents and the AI SDK store when they remove messages. @type {Format} */
function removal(turns, entry, record) {
  const type = stringOf(record.get("type"))
  if (type === "pop" && record.size === 1) turns.add(entry, "note", "the newest item was removed")
  else if (type === "chat-clear" || (type === "clear" && record.size === 1)) turns.add(entry, "note", "cleared")
  else return false
  return true
}

/** A record with messages in a member, such as an entry of the Claude Agent SDK. @type {Format} */
function wrapped(turns, entry, record) {
  const lists = [...members(record.get("messages") ?? ""), ...members(record.get("items") ?? "")].map(([, text]) => text)
  const messages = [record.get("message"), record.get("item"), ...lists].filter((text) => text?.[0] === "{").map(fields)
  // Ids repeat here: the Claude Agent SDK stores each block of a message as an entry, a turn of the AI SDK can edit a question, and
  // OpenAI Agents invents one id for all answers.
  for (const message of messages) if (record.has("uuid") || record.has("turn") || message.get("type") === '"message"') message.delete("id")
  return messages.filter((message) => openAiItem(turns, entry, message) || wholeMessage(turns, entry, message)).length > 0
}

/**
 * A message with a `role`, whose `content` or `parts` are a text or a list of blocks, as most models and SDKs write it.
 * @type {Format}
 */
function wholeMessage(turns, entry, message) {
  const get = textsOf(message)
  const [role, content] = [stringOf(message.get("role")), message.get("content") ?? message.get("parts")]
  const calls = message.get("toolCalls") ?? message.get("tool_calls")
  if (role === undefined || (content === undefined && calls === undefined)) return false
  if (get("id") && turns.messages.has(get("id"))) return true
  turns.messages.add(get("id"))
  if (role === "tool") {
    const isFailed = isSet(message.get("error")) || isFailedResult(get("content"))
    turns.finishTool(entry, get("toolCallId") || get("tool_call_id"), get("content") || get("error"), isFailed)
  } else if (content?.[0] === "[") for (const [, block] of members(content)) addBlock(turns, entry, role, fields(block))
  else if (isSet(content)) turns.add(entry, role === "reasoning" ? "reasoning" : "message", role, plain(content ?? ""))
  for (const [, call] of members(calls ?? "")) {
    const part = textsOf(fields(pick(call, ["function"])))
    const id = plain(pick(call, ["id"]) ?? "")
    if (!turns.messages.has(id)) turns.begin(entry, "tool", id, part("name")).text = part("arguments")
  }
  return true
}

/** @param {Turns} turns @param {Entry} entry @param {string} role @param {Map<string, string>} block */
function addBlock(turns, entry, role, block) {
  const get = textsOf(block)
  const type = get("type")
  if (block.has("toolCallId")) {
    turns.begin(entry, "tool", get("toolCallId"), get("toolName") || type.replace(/^tool-/, "")).text = block.get("input") ?? ""
    const isFailed = block.has("errorText")
    if (isFailed || block.has("output")) turns.finishTool(entry, get("toolCallId"), get(isFailed ? "errorText" : "output"), isFailed)
  } else if (type === "tool_use") turns.begin(entry, "tool", get("id"), get("name")).text = block.get("input") ?? ""
  else if (type === "tool_result") turns.finishTool(entry, get("tool_use_id"), get("content"), isSet(block.get("is_error")))
  else if (type === "thinking") turns.add(entry, "reasoning", role, get("thinking"))
  else if (block.has("text")) turns.add(entry, type === "reasoning" ? "reasoning" : "message", role, get("text"))
  else if (type !== "step-start") turns.add(entry, "note", type || "content")
}
