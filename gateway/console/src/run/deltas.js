// Formats that store a message as many events: AG-UI, the AI SDK, and the chunks of OpenAI's and Anthropic's APIs. Pure.

import { addList, addMessage, addResult, list, partsOf, text } from "./messages.js"
import { extend } from "./model.js"

/**
 * @typedef {import("./model.js").Run} Run
 * @typedef {import("./model.js").Item} Item
 * @typedef {import("./model.js").Json} Json
 * @typedef {import("./model.js").Format} Format
 */

/** The newest id of each kind, which chunks can leave out, the open steps, and the texts that chunks have begun. */
const memory = () => ({
  message: "",
  reasoning: "",
  tool: "",
  steps: /** @type {Item[]} */ ([]),
  chunked: /** @type {Item[]} */ ([]),
  turn: "",
  /** The index of the first item of the AI SDK's present step. */
  step: 0,
})

/**
 * Adds a delta to the item with an id. The item begins here if its first events are missing.
 * @param {Run} run @param {"message" | "reasoning" | "tool"} kind @param {string} id @param {string} title @param {Json} delta
 */
function grow(run, kind, id, title, delta, isStart = false) {
  let item = isStart ? undefined : run.find(kind, id)
  if (!item) {
    item = kind === "tool" ? run.call(id, title, "") : run.begin(kind, id, title || (isStart ? "assistant" : "message"))
    item.isCut = !isStart
    run.memory(memory)[kind] = id
    // Snapshots repeat it.
    run.ids.add(id)
  }
  if (kind === "tool") item.input += text(delta)
  else extend(item, text(delta))
  return run.touch(item)
}

/** @type {Format} */
export function agUi(run, event) {
  const { type } = event
  if (typeof type !== "string" || !/^[A-Z_]+$/.test(type)) return false
  const state = run.memory(memory)
  const agent = event.subagentRunId ? run.find("span", `agent ${event.subagentRunId}`) : undefined
  run.parent = agent ?? state.steps.at(-1) ?? run.attempt
  if (type.startsWith("STEP_")) endChunks(run)
  const [, family, phase] = /^(TEXT_MESSAGE|REASONING_MESSAGE|TOOL_CALL)_(START|CONTENT|ARGS|CHUNK|END)$/.exec(type) ?? []
  if (family) {
    const kind = family === "TOOL_CALL" ? "tool" : family === "TEXT_MESSAGE" ? "message" : "reasoning"
    const given = text(kind === "tool" ? event.toolCallId : event.messageId)
    const id = given || state[kind]
    const isStart = phase === "START" || (phase === "CHUNK" && given !== "" && !run.find(kind, id))
    const item = grow(run, kind, id, text(kind === "tool" ? event.toolCallName : event.role), event.delta, isStart)
    if (isStart && kind === "message") {
      const part = (/** @type {string} */ phase, more = {}) => ({ type: `TEXT_MESSAGE_${phase}`, messageId: id, ...more })
      item.edit = (delta) => [part("START", { role: item.title }), part("CONTENT", { delta }), part("END")]
    }
    if (phase === "CHUNK" && isStart && kind !== "tool") state.chunked.push(item)
    if (phase === "END" && kind !== "tool") run.end(item)
  } else if (type === "TOOL_CALL_RESULT") {
    run.ids.add(event.messageId)
    addResult(run, event.toolCallId, event.content, event.metadata?.error)
  } else if (type === "MESSAGES_SNAPSHOT") addList(run, event.messages, ["messages"])
  else if (type === "RUN_STARTED") {
    run.closing = { type: "RUN_ERROR", message: "The run was stopped.", code: "abort" }
    addList(run, event.input?.messages, ["input", "messages"])
  } else if (type === "RUN_FINISHED" || type === "RUN_ERROR") endRun(run, event)
  else if (type === "STEP_STARTED")
    state.steps.push(Object.assign(run.begin("span", text(event.stepName), text(event.stepName)), { role: "step" }))
  else if (type === "STEP_FINISHED") endStep(run, text(event.stepName))
  else if (type === "SUBAGENT_STARTED") {
    run.parent = run.find("tool", text(event.parentToolCallId)) ?? run.find("span", `agent ${event.parentSubagentRunId}`) ?? run.parent
    run.begin("span", `agent ${event.subagentRunId}`, text(event.name)).role = "subagent"
  } else if (type.startsWith("SUBAGENT_")) {
    if (type === "SUBAGENT_ERROR") run.add("error", text(event.code) || "error", text(event.message))
    run.end(agent)
  } else if (!/^REASONING_(START|END)$/.test(type) && event.name !== "ursula.heartbeat") return false
  if (type === "STEP_STARTED") nestStep(state.steps)
  run.format ||= "ag-ui"
  return true
}

/** No event of its own ends a text in chunks, so the beginning or the end of a step does. @param {Run} run */
export function endChunks(run) {
  const state = run.memory(memory)
  for (const item of state.chunked) item.isOpen = false
  state.chunked = []
}

/** Steps that overlap run side by side, unless one names the other: LangGraph's are `graph/node`. @param {Item[]} steps */
function nestStep(steps) {
  const step = steps.at(-1)
  if (step?.parent?.role === "step") step.parent = steps.findLast(({ title }) => step.title.startsWith(`${title}/`))
}

/** @param {Run} run @param {string} name */
function endStep(run, name) {
  const { steps } = run.memory(memory)
  const index = steps.findLastIndex(({ title }) => title === name)
  if (index >= 0) run.end(steps.splice(index, 1)[0])
}

/** @param {Run} run @param {Json} event */
function endRun(run, { type, code, message, metadata, outcome, usage }) {
  run.parent = run.closing = undefined
  run.memory(memory).steps = []
  if (code === "abort" || outcome?.type === "cancelled") run.add("note", "stopped")
  else if (type === "RUN_ERROR") run.add("error", text(code) || "error", text(metadata?.traceback ?? message))
  for (const interrupt of list(outcome?.interrupts)) run.add("note", "interrupted", text(interrupt?.message ?? interrupt?.reason))
  for (const one of list(usage)) run.use(undefined, one, one?.model)
  run.endAll()
}

/** The chunks of the AI SDK's UI messages, and the records of our module for it. @type {Format} */
export function aiSdk(run, event) {
  const [type, id, callId] = [text(event.type), text(event.id), text(event.toolCallId)]
  const [, family, phase] = /^(text|reasoning)-(start|delta|end)$/.exec(type) ?? []
  const state = run.memory(memory)
  if (family) {
    const item = grow(run, family === "text" ? "message" : "reasoning", id, "", event.delta ?? event.text, phase === "start")
    if (type === "text-start") item.edit = (delta) => [event, { type: "text-delta", id, delta }, { type: "text-end", id }]
    if (phase === "end") run.end(item)
  } else if (type.startsWith("tool-input-")) {
    const isStart = type === "tool-input-start" || (type !== "tool-input-delta" && !run.waiting(callId))
    const call = grow(run, "tool", callId, text(event.toolName), event.inputTextDelta, isStart)
    if ("input" in event) Object.assign(call, { input: text(event.input), isCut: false })
    if (type === "tool-input-error") addResult(run, callId, event.errorText, true)
  } else if (type.startsWith("tool-output-")) {
    const content = type.endsWith("denied") ? "The call was denied." : (event.errorText ?? event.output)
    const call = event.preliminary && run.waiting(callId)
    if (call) run.touch(call).parts = partsOf(content)
    else addResult(run, callId, content, type.endsWith("error"))
  } else if (type === "error" && "errorText" in event) run.add("error", "error", text(event.errorText))
  else if (type === "start" && "messageId" in event) run.ids.add((state.turn = event.messageId))
  else if (type === "reset-step") run.remove(state.step, "the step was taken back")
  else if (type === "steering-message") {
    addMessage(run, { role: "user", parts: event.parts })
    run.ids.add(event.id)
  } else if (type === "chat-turn") {
    run.closing = { type: "chat-end", turn: event.turn, status: "stopped" }
    const [count, replaced] = [run.items.length, run.items.findIndex((item) => item.id === event.message?.id && item.id && !item.removedAt)]
    if (replaced >= 0) run.remove(replaced, "the question was replaced")
    addMessage(run, event.message, ["message"])
    Object.assign(run.items[replaced < 0 ? count : count + 1] ?? {}, { id: event.message?.id })
    run.ids.add(event.message?.id)
  } else if (type === "chat-message" && !run.ids.has(event.message?.id)) {
    // The turn of an imported message was never stored.
    const count = run.items.length
    addMessage(run, event.message)
    Object.assign(run.items[count] ?? {}, { id: event.message?.id })
    run.ids.add(event.message?.id)
  } else if (type === "chat-clear") run.remove(0, "cleared")
  else if (type === "chat-end" || (run.format === "ai-sdk" && /^(finish|abort)$/.test(type))) run.endAll()
  else if (type === "file" && event.url) addMessage(run, { role: "assistant", parts: [event] })
  else if (!/^(start-step|finish-step|message-metadata|chat-(heartbeat|message|file|checkpoint))$/.test(type)) return false
  const metadata = event.messageMetadata
  if (metadata) run.use(state.turn || undefined, metadata.totalUsage ?? metadata.usage, metadata.model)
  if (/^(start|start-step|steering-message|chat-turn)$/.test(type)) state.step = run.items.length
  if (type === "chat-end") run.closing = undefined
  if (type !== "error") run.format ||= "ai-sdk"
  return true
}

/** The responses of OpenAI's chat completions, whole or in chunks, and the events of Anthropic's messages. @type {Format} */
export function modelChunks(run, event) {
  const state = run.memory(memory)
  const [{ type, delta, content_block: block }, id] = [event, `${state.turn} ${event.index}`]
  if (Array.isArray(event.choices)) {
    for (const choice of event.choices) completion(run, `${event.id} ${choice.index}`, choice)
    run.use(event.id, event.usage, event.model)
  } else if (type === "message_start") {
    state.turn = text(event.message.id)
    run.use(state.turn, event.message.usage, event.message.model)
  } else if (type === "content_block_start") {
    const kind = block.name ? "tool" : block.type === "text" ? "message" : "reasoning"
    grow(run, kind, block.id ?? id, text(block.name), block.text, true)
  } else if (type === "content_block_delta") {
    const kind = "partial_json" in delta ? "tool" : "text" in delta ? "message" : "reasoning"
    grow(run, kind, kind === "tool" ? state.tool : id, "", delta.partial_json ?? delta.text ?? delta.thinking)
  } else if (type === "content_block_stop") run.end(run.find("message", id) ?? run.find("reasoning", id))
  else if (type === "message_delta") run.use(state.turn, { ...run.usages.get(state.turn), output: event.usage?.output_tokens }, undefined)
  else return type === "message_stop"
  return true
}

/** @param {Run} run @param {string} id @param {Json} choice */
function completion(run, id, { message, delta, finish_reason: isLast }) {
  addMessage(run, message)
  for (const [kind, piece] of /** @type {const} */ ([
    ["reasoning", delta?.reasoning_content],
    ["message", delta?.content],
  ])) {
    if (piece) grow(run, kind, id, "", piece, !run.find(kind, id)?.isOpen)
    if (isLast) run.end(run.find(kind, id))
  }
  for (const call of list(delta?.tool_calls)) {
    grow(run, "tool", call.id ?? run.memory(memory).tool, text(call.function?.name), call.function?.arguments, !!call.id)
  }
}
