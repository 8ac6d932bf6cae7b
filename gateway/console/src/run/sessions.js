// The transcripts of coding agents, and records that wrap messages. Pure.

import { addList, addMessage, addResult, list, partsOf, text, usual } from "./messages.js"
import { textOf } from "./model.js"

/**
 * @typedef {import("./model.js").Item} Item
 * @typedef {import("./model.js").Json} Json
 * @typedef {import("./model.js").Format} Format
 */

/** The owner of each entry of a sub-agent, and the calls that can begin one, by their prompts. */
const sidechains = () => ({ owners: new Map(), calls: /** @type {Map<string, Item[]>} */ (new Map()), hasMain: false })

/** The entries of Claude Code and the Claude Agent SDK, and the messages that the SDK yields. @type {Format} */
export function claude(run, event) {
  const { type, uuid, message, isSidechain } = event
  if (type === "summary" && event.leafUuid) return !!run.add("note", "summary", text(event.summary))
  if (!(uuid || event.session_id) || !/^(user|assistant)$/.test(type) || !message?.role) return false
  const state = run.memory(sidechains)
  run.format = "claude"
  state.hasMain ||= !isSidechain
  run.parent = run.find("tool", text(event.parent_tool_use_id))
  if (isSidechain) {
    const prompt = partsOf(message.content)[0]?.text ?? ""
    let owner = state.owners.get(event.parentUuid) ?? state.calls.get(prompt)?.shift()
    if (!owner && state.hasMain) owner = Object.assign(run.add("span", "sub-agent"), { role: "subagent" })
    state.owners.set(uuid, (run.parent = owner))
  }
  const count = run.items.length
  if (event.isApiErrorMessage) run.add("error", "error", partsOf(message.content))
  else addMessage(run, message, isSidechain || run.parent ? undefined : ["message"])
  for (const item of run.items.slice(count)) {
    const [command, args = ""] = ["name", "args"].map((tag) => new RegExp(`<command-${tag}>(.*?)</command-`, "s").exec(textOf(item))?.[1])
    if (command && textOf(item).startsWith("<command-"))
      Object.assign(item, { parts: partsOf(`${command} ${args}`.trim()), edit: undefined })
    if (item.title === "user")
      item.title = isSidechain || run.parent ? "prompt" : event.isMeta || event.isCompactSummary ? "context" : "user"
  }
  for (const block of list(message.content)) {
    const [call, prompt] = [run.find("tool", text(block?.id ?? block?.tool_use_id)), block?.input?.prompt]
    if (call && typeof prompt === "string") state.calls.set(prompt, [...(state.calls.get(prompt) ?? []).filter((one) => one.isOpen), call])
    if (call && event.toolUseResult?.agentId) call.link = `subagents~2Fagent-${event.toolUseResult.agentId}`
  }
  return true
}

/** What Codex has written in each of its two ways since the last call. It stores most texts in both. */
const rollout = () => ({ seen: /** @type {Map<string, string>} */ (new Map()) })

/** The rollouts of Codex. @type {Format} */
export function codex(run, { type, payload }) {
  if (!payload || !/^(event_msg|response_item|turn_context)$/.test(type)) return false
  run.format = "codex"
  const [count, { seen }, kind] = [run.items.length, run.memory(rollout), text(payload.type)]
  if (type === "turn_context") run.use(undefined, undefined, payload.model)
  else if (type === "response_item") {
    if (!addMessage(run, payload)) return false
  } else if (/^(user|agent)_message$/.test(kind)) run.add("message", kind[0] === "u" ? "user" : "assistant", text(payload.message))
  else if (kind === "agent_reasoning") run.add("reasoning", "assistant", text(payload.text))
  else if (kind === "token_count") run.use("total", payload.info?.total_token_usage, undefined)
  else if (kind === "error") run.add("error", "error", text(payload.message))
  else return false
  const item = run.items[count]
  if (item && item.kind !== "tool") {
    const key = `${item.kind} ${item.title} ${textOf(item).trim()}`
    if ((seen.get(key) ?? type) === type) seen.set(key, type)
    else if (seen.delete(key)) run.items.splice(count, 1)
    if (/^<(environment_context|user_instructions)>|^# AGENTS\.md/.test(textOf(item))) item.title = "context"
  }
  return true
}

/** The actions and observations of OpenHands. @type {Format} */
export function openHands(run, event) {
  const { source, action, observation, args, extras, tool_call_metadata: metadata } = event
  if (typeof source !== "string" || typeof (action ?? observation) !== "string" || !("id" in event)) return false
  run.format = "openhands"
  const [count, { thought, ...input }] = [run.items.length, args ?? {}]
  if (thought) run.add("message", "assistant", text(thought))
  if (action === "message" || action === "system") {
    const images = list(args?.image_urls).map((url) => ({ type: "image", url }))
    addMessage(run, { role: action === "system" ? action : source === "user" ? source : "assistant", content: [args?.content, ...images] })
  } else if (action && action !== "change_agent_state") {
    const calls = list(metadata?.model_response?.choices?.[0]?.message?.tool_calls)
    const given = calls.find((call) => call?.id === metadata.tool_call_id)?.function?.arguments
    run.call(text(event.id), text(metadata?.function_name ?? action), text(given ?? input))
  } else if (observation && !/^(null|agent_state_changed)$/.test(observation)) {
    const isFailed = observation === "error" || event.success === false || !!(extras?.metadata?.exit_code ?? extras?.exit_code)
    if (isFailed && !run.waiting(text(event.cause) || "-")) run.add("error", "error", text(event.content))
    else addResult(run, event.cause ?? "-", event.content, isFailed, observation)
  } else if (extras?.agent_state === "error") run.add("error", "error", text(extras.reason))
  const response = metadata?.model_response
  if (response) run.use(response.id, response.usage, response.model, run.items[count])
  return true
}

/** A message, or a record with messages in a member: those of pi, and the sessions of our module for OpenAI Agents. @type {Format} */
export function wrapped(run, event) {
  const { type, message } = event
  const isAlone = Object.keys(event).length === 1
  const key = ["messages", "items"].find((key) => list(event[key]).some((one) => usual(one)?.role || one?.call_id || one?.summary))
  if (type === "pop" && isAlone)
    run.remove(
      run.items.findLastIndex((item) => !item.removedAt),
      "the newest item was removed",
    )
  else if (type === "clear" && isAlone) run.remove(0, "cleared")
  else if (message?.role === "bashExecution") {
    run.call("", "shell", text({ command: message.command }))
    addResult(run, "", message.output, message.exitCode, "shell")
  } else if (key) {
    if (type === "add") run.format = "openai-session"
    // OpenAI Agents invents one id for all answers of some models.
    addList(run, event[key], [key], key === "messages")
  } else if (addMessage(run, message, type === "message" ? undefined : ["message"])) run.format ||= type === "message" ? "pi" : ""
  else if (event.id && event.role && run.ids.has(event.id)) return true
  else return addMessage(run, event.item, ["item"]) || addMessage(run, event, [])
  return true
}
