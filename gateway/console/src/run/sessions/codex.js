// The rollouts of Codex, and the output of `codex exec --json`. Pure.

import { addMessage, looksFailed, partsOf, text } from "../messages.js"
import { textOf } from "../model.js"

/** @import { Format, Json, Run } from "../model.js" */

/** These records have settings, or repeat other records. Only the list of events shows them. */
const BOOKKEEPING = {
  records: /^(session_meta|world_state|token_usage_record)$/,
  events: /^(task_started|turn_started|thread_settings_applied|item_started|context_compacted|web_search_end)$/,
  items: /^(UserMessage|AgentMessage|Reasoning|WebSearch|ContextCompaction)$/,
}
const TOOL_ITEM = /^(command_?execution|file_?change|web_search|\w+tool_?call)$/i
const EXIT_CODE = /^(?:Exit code:|Process exited with code) (-?\d+)$/m
/** Codex answers in these words when it cannot run a call. */
const REFUSAL = /^(unsupported (custom tool )?call|failed to parse function arguments|\w+_\w+ (verification )?failed)/
const CONTEXT = /^<(environment_context|user_instructions|turn_aborted)>|^# AGENTS\.md/

const session = () => ({
  /** Some versions store most texts in two types of record. This is the type that came first. */
  seen: /** @type {Map<string, string>} */ (new Map()),
  thread: "",
})

/** @type {Format} */
export function codexRollout(run, { type, payload }) {
  if (!payload) return false
  if (type === "session_meta" && payload.cli_version) run.format = "codex"
  if (BOOKKEEPING.records.test(type)) return run.format === "codex"
  if (!/^(event_msg|response_item|turn_context)$/.test(type)) return false
  run.format = "codex"
  if (type === "turn_context") {
    run.use(undefined, undefined, payload.model)
    return true
  }
  const count = run.items.length
  const isKnown = type === "response_item" ? addResponseItem(run, payload) : addEvent(run, payload)
  const item = run.items[count]
  if (item?.kind !== "message" && item?.kind !== "reasoning") return isKnown
  const { seen } = run.memory(session)
  const key = `${item.kind} ${item.title} ${textOf(item).trim()}`
  if ((seen.get(key) ?? type) === type) {
    seen.set(key, type)
  } else {
    seen.delete(key)
    run.items.splice(count, 1)
  }
  if (CONTEXT.test(textOf(item))) item.title = "context"
  return true
}

/** @param {Run} run @param {Json} item */
function addResponseItem(run, item) {
  if (!text(item.type).endsWith("_call_output")) return addMessage(run, item)
  const id = text(item.call_id)
  const parts = partsOf(item.output)
  // What a command has printed follows the header, and says nothing about its success.
  const [header = ""] = (parts[0]?.text ?? "").split("\nOutput:", 1)
  const code = Number(EXIT_CODE.exec(header)?.[1] ?? 0)
  const isFailed = run.waiting(id)?.isFailed || code !== 0 || REFUSAL.test(header) || looksFailed(parts)
  run.result(id, parts, isFailed)
  return true
}

/** @param {Run} run @param {Json} event */
function addEvent(run, event) {
  switch (event.type) {
    case "user_message":
      run.add("message", "user", text(event.message))
      return true
    case "agent_message":
      run.add("message", "assistant", text(event.message))
      return true
    case "agent_reasoning":
      run.add("reasoning", "assistant", text(event.text))
      return true
    case "token_count":
      run.use("total", event.info?.total_token_usage, undefined)
      return true
    case "error":
      addError(run, event)
      return true
    case "task_complete":
    case "turn_complete":
      if (event.error) addError(run, event.error)
      run.endAll()
      return true
    case "turn_aborted":
      run.add("note", "the turn was aborted", text(event.reason))
      run.endAll()
      return true
    case "exec_command_end":
    case "patch_apply_end":
      return markCall(run, event.call_id, event)
    case "item_completed":
      if (BOOKKEEPING.items.test(event.item.type)) return true
      return markCall(run, event.item.id, event.item) || addTool(run, event.item, true)
    default:
      return BOOKKEEPING.events.test(event.type)
  }
}

/** @param {Json} item */
const hasFailed = ({ status, exit_code: code, success }) =>
  status === "failed" || status === "declined" || success === false || !!code

/** Notes how a call has ended, if it is known. @param {Run} run @param {Json} id @param {Json} outcome */
function markCall(run, id, outcome) {
  const call = run.find("tool", text(id))
  if (call && hasFailed(outcome)) call.isFailed = true
  return call !== undefined
}

/** The end of a turn repeats its error. @param {Run} run @param {Json} error */
function addError(run, error) {
  const message = text(error.message ?? error)
  const last = run.items.at(-1)
  if (last?.kind !== "error" || textOf(last) !== message) run.add("error", "error", message)
}

/** Adds an item that has both a call and its result. @param {Run} run @param {Json} item @param {boolean} isComplete */
function addTool(run, item, isComplete) {
  if (!TOOL_ITEM.test(item.type)) return false
  const { command, changes, query, prompt } = item
  // A resumed thread uses the ids again, also that of a call that never ended.
  const known = run.find("tool", text(item.id))
  const call = known?.isOpen ? known : run.begin("tool", text(item.id), text(item.tool ?? item.type))
  call.input = text(item.arguments ?? { command, changes, query, prompt })
  if (!isComplete) return true
  call.parts = partsOf(item.error?.message ?? item.aggregated_output ?? item.result?.content ?? item.status)
  call.isFailed = hasFailed(item)
  call.hasResult = true
  run.end(call)
  return true
}

/** @type {Format} */
export function codexExec(run, event) {
  const { type, item } = event
  const state = run.memory(session)
  if (type === "thread.started" && event.thread_id) {
    state.thread = text(event.thread_id)
    run.format = "codex"
    run.isAgent = true
    run.endAll()
    return true
  }
  if (/^item\.(started|updated|completed)$/.test(text(type))) return addExecItem(run, item, type === "item.completed")
  if (!state.thread) return false
  // The usage is that of the whole thread.
  if (type === "turn.completed") run.use(state.thread, event.usage, undefined)
  else if (type === "turn.failed" || type === "error") addError(run, event.error ?? event)
  else return type === "turn.started"
  return true
}

/** @param {Run} run @param {Json} item @param {boolean} isComplete */
function addExecItem(run, item, isComplete) {
  if (!/^(agent_message|reasoning|error|todo_list)$/.test(item.type)) return addTool(run, item, isComplete)
  if (!isComplete) return true
  if (item.type === "agent_message") run.add("message", "assistant", text(item.text))
  else if (item.type === "reasoning") run.add("reasoning", "assistant", text(item.text))
  // Codex goes on after an item of this type.
  else if (item.type === "error") run.add("note", "warning", text(item.message))
  else run.add("note", "plan", [{ kind: "json", text: text(item.items) }])
  return true
}
