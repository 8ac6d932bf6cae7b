// The Agent Trajectory Interchange Format (ATIF), versions 1.0 to 1.8. An event is a trajectory or one step. Pure.

import { elements, fields, objectOf, parse } from "../../lib/json.js"
import { list, looksFailed, partsOf, text } from "../messages.js"

/** @import { Format, Item, Json, Part, Run } from "../model.js" */

const ROLES = new Map(Object.entries({ system: "system", user: "user", agent: "assistant" }))

const trajectories = () => ({
  /** The default model of the main agent, once its trajectory has begun. */
  model: /** @type {string | undefined} */ (undefined),
  /** The calls that have begun sub-agents, by the ids of their trajectories. */
  owners: /** @type {Map<unknown, Item>} */ (new Map()),
  /** The part of the final metrics that no step has reported. */
  rest: { input: 0, output: 0, cost: 0 },
})

/**
 * The events of a trajectory: its head, and its steps, each followed by its sub-agents. Other values have none.
 * @param {string} value
 */
export function atifEvents(value) {
  const head = fields(value)
  if (!head.get("schema_version")?.startsWith('"ATIF') || head.get("steps")?.[0] !== "[") return undefined
  const steps = elements(head.get("steps"))
  const subagents = Map.groupBy(elements(head.get("subagent_trajectories")), (one) => parse(one)?.trajectory_id)
  head.delete("steps")
  head.delete("subagent_trajectories")
  const events = [[objectOf(head)]]
  for (const step of steps) {
    events.push([step])
    for (const reference of referencesIn(list(parse(step)?.observation?.results))) {
      events.push(subagents.get(reference?.trajectory_id) ?? [])
      subagents.delete(reference?.trajectory_id)
    }
  }
  return [...events, ...subagents.values()].flat()
}

/** @param {Json[]} results */
const referencesIn = (results) => results.flatMap((result) => list(result?.subagent_trajectory_ref))

/** @type {Format} */
export function atif(run, event) {
  const isStep = "step_id" in event && "message" in event && ROLES.has(event.source)
  if (!isStep && !text(event.schema_version).startsWith("ATIF")) return false
  run.format = "atif"
  const state = run.memory(trajectories)
  if (isStep) {
    addStep(run, event, state.model)
  } else if (state.model !== undefined && event.steps && event.trajectory_id) {
    addSubagent(run, event)
  } else {
    const totals = event.final_metrics
    state.model = text(event.agent?.model_name)
    state.rest = usageOf(totals?.total_prompt_tokens, totals?.total_completion_tokens, totals?.total_cost_usd)
    run.usages.set(state.rest, state.rest)
    addTrajectory(run, event)
  }
  return true
}

/** @param {Json} input @param {Json} output @param {Json} cost */
function usageOf(input, output, cost) {
  return { input: Number(input) || 0, output: Number(output) || 0, cost: Number(cost) || 0 }
}

/** @param {Run} run @param {Json} trajectory */
function addTrajectory(run, trajectory) {
  if (trajectory.notes) addNote(run, "notes", trajectory.notes)
  if (trajectory.continued_trajectory_ref) addNote(run, "continues in", trajectory.continued_trajectory_ref)
  for (const step of list(trajectory.steps)) {
    run.place = { ...run.place, time: Date.parse(step.timestamp) || run.place.time }
    addStep(run, step, trajectory.agent?.model_name)
  }
  for (const subagent of list(trajectory.subagent_trajectories)) addSubagent(run, subagent)
}

/** The head of a trajectory has no time. @param {Run} run @param {string} title @param {Json} content */
function addNote(run, title, content) {
  Object.assign(run.add("note", title, text(content)), { startedAt: undefined, endedAt: undefined })
}

/** @param {Run} run @param {Json} trajectory */
function addSubagent(run, trajectory) {
  const { parent, model } = run
  const owner = run.memory(trajectories).owners.get(trajectory.trajectory_id)
  run.parent = owner ?? Object.assign(run.add("span", text(trajectory.agent?.name)), { role: "subagent" })
  addTrajectory(run, trajectory)
  run.parent = parent
  run.model = model
}

/** @param {Run} run @param {Json} step @param {Json} defaultModel */
function addStep(run, step, defaultModel) {
  const count = run.items.length
  const role = step.source === "user" && run.parent ? "prompt" : (ROLES.get(step.source) ?? text(step.source))
  if (step.reasoning_content) run.add("reasoning", role, text(step.reasoning_content))
  const parts = contentOf(step.message)
  if (parts.length > 0) run.add("message", role, parts)
  addCalls(run, step)
  if (run.items.length === count) run.add("note", `${role}: an empty message`)
  // The trajectory from which a step was copied has paid for it.
  if (step.source !== "agent" || step.is_copied_context) return
  const { metrics } = step
  const usage = usageOf(metrics?.prompt_tokens, metrics?.completion_tokens, metrics?.cost_usd)
  run.use(undefined, metrics && usage, step.model_name ?? defaultModel, run.items[count])
  const { rest } = run.memory(trajectories)
  for (const key of /** @type {const} */ (["input", "output", "cost"])) rest[key] = Math.max(0, rest[key] - usage[key])
}

/** The id of a call counts only within its step. @param {Run} run @param {Json} step */
function addCalls(run, step) {
  const results = Map.groupBy(list(step.observation?.results), (result) => text(result.source_call_id))
  for (const call of list(step.tool_calls)) {
    const item = run.add("tool", text(call.function_name) || "tool")
    item.id = text(call.tool_call_id)
    item.input = text(call.arguments)
    const own = results.get(item.id)
    results.delete(item.id)
    if (own) setResults(run, item, own)
  }
  for (const result of [...results.values()].flat()) setResults(run, run.add("tool", "observation"), [result])
}

/** @param {Run} run @param {Item} item @param {Json[]} results */
function setResults(run, item, results) {
  item.hasResult = true
  item.parts = results.flatMap(({ content }) => contentOf(content))
  // ATIF has no field for a failure. Harbor's converters add one of these.
  const flags = results.flatMap(({ extra }) => extra?.is_error ?? extra?.tool_result_is_error ?? [])
  item.isFailed = flags.length > 0 ? flags.includes(true) : looksFailed(item.parts)
  for (const reference of referencesIn(results)) {
    if (reference.trajectory_id) run.memory(trajectories).owners.set(reference.trajectory_id, item)
    const name = text(reference.trajectory_path ?? reference.trajectory_id ?? reference.session_id)
    item.parts.push({ kind: "text", text: `Sub-agent: ${name}` })
  }
}

/** @param {Json} content @returns {Part[]} */
function contentOf(content) {
  if (!Array.isArray(content)) return content === "" ? [] : partsOf(content)
  return content.flatMap((part) => {
    const isImage = part?.type === "image" && part.source?.path
    return isImage ? [{ kind: "image", text: text(part.source.path) }] : partsOf(part)
  })
}
