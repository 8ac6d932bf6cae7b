// The transcripts of Claude Code, and records that wrap messages. Other agents are in `sessions/`. Pure.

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
