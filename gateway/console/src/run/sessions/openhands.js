// The events of the OpenHands SDK, and the trajectories of OpenHands before version 1. Pure.

import { addMessage, addResult, list, partsOf, text } from "../messages.js"

/** @import { Format, Json, Run } from "../model.js" */

/** @type {Format} */
export function openHandsSdk(run, event) {
  if (typeof event.source !== "string" || !event.id || !addEvent(run, event)) return false
  run.format = "openhands"
  const context = [event.dynamic_context ?? event.extended_content ?? []].flat()
  if (context.length > 0) run.add("message", "context", contentOf(context))
  return true
}

/** @param {Run} run @param {Json} event */
function addEvent(run, event) {
  const { tool_call_id: id, tool_name: name } = event
  switch (event.kind) {
    case "SystemPromptEvent":
      run.add("message", "system", partsOf(event.system_prompt))
      return true
    case "MessageEvent":
      addReasoning(run, event.llm_message)
      run.add("message", text(event.llm_message.role), contentOf(event.llm_message.content))
      return true
    case "ActionEvent":
      addReasoning(run, event)
      if (list(event.thought).some((part) => part.text)) run.add("message", "assistant", contentOf(event.thought))
      run.call(text(id), text(name), text(event.tool_call?.arguments ?? event.action))
      return true
    case "ObservationEvent": {
      const { content, is_error: isError, exit_code: code } = event.observation
      const parts = list(content).length > 0 ? contentOf(content) : partsOf(event.observation)
      // A command that still runs has the code -1.
      run.result(text(id), parts, isError === true || code > 0, text(name))
      return true
    }
    case "AgentErrorEvent":
    case "UserRejectObservation":
      addResult(run, id, event.error ?? event.rejection_reason, true, name)
      return true
    case "ConversationErrorEvent":
      run.add("error", text(event.code) || "error", text(event.detail))
      return true
    case "Condensation":
      run.add("note", "summary", text(event.summary))
      return true
    case "ConversationStateUpdateEvent":
      addStats(run, event.key === "stats" ? event.value : event.value?.stats)
      return true
    default:
      return false
  }
}

/** @param {Json} blocks */
function contentOf(blocks) {
  const imagesOf = (/** @type {Json} */ block) => list(block.image_urls).map((url) => ({ type: "image", url }))
  return list(blocks)
    .flatMap((block) => (block.image_urls ? imagesOf(block) : [block]))
    .flatMap(partsOf)
}

/** @param {Run} run @param {Json} message */
function addReasoning(run, message) {
  const thoughts = list(message.thinking_blocks).flatMap((block) => block.thinking ?? [])
  const summary = list(message.responses_reasoning_item?.summary)
  const reasoning = text(message.reasoning_content) || [...thoughts, ...summary].map(text).join("\n\n")
  if (reasoning) run.add("reasoning", "assistant", reasoning)
}

/** @param {Run} run @param {Json} stats */
function addStats(run, stats) {
  for (const [id, metrics] of Object.entries(stats?.usage_to_metrics ?? {})) {
    run.use(id, { ...metrics.accumulated_token_usage, cost: metrics.accumulated_cost }, run.model || metrics.model_name)
  }
}

/** The actions and observations before version 1. @type {Format} */
export function openHands(run, event) {
  const { source, action, observation, args, extras, tool_call_metadata: metadata } = event
  if (typeof source !== "string" || typeof (action ?? observation) !== "string" || !("id" in event)) return false
  run.format = "openhands"
  const count = run.items.length
  const { thought, ...input } = args ?? {}
  if (thought) run.add("message", "assistant", text(thought))
  if (action === "message" || action === "system") {
    const images = list(args?.image_urls).map((url) => ({ type: "image", url }))
    const author = source === "user" ? source : "assistant"
    addMessage(run, { role: action === "system" ? action : author, content: [args?.content, ...images] })
  } else if (action && action !== "change_agent_state") {
    const calls = list(metadata?.model_response?.choices?.[0]?.message?.tool_calls)
    const given = calls.find((call) => call?.id === metadata.tool_call_id)?.function?.arguments
    run.call(text(event.id), text(metadata?.function_name ?? action), text(given ?? input))
  } else if (observation && !/^(null|agent_state_changed)$/.test(observation)) {
    const code = extras?.metadata?.exit_code ?? extras?.exit_code
    const isFailed = observation === "error" || event.success === false || !!code
    if (isFailed && !run.waiting(text(event.cause) || "-")) run.add("error", "error", text(event.content))
    else addResult(run, event.cause ?? "-", event.content, isFailed, observation)
  } else if (extras?.agent_state === "error") run.add("error", "error", text(extras.reason))
  const response = metadata?.model_response
  if (response) run.use(response.id, response.usage, response.model, run.items[count])
  return true
}
