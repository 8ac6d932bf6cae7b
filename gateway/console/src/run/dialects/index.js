// Reads typed facts from a span. Frameworks mix dialects, so each fact comes from the first adapter that finds it.
// A new dialect is a file in this folder, and a name in `DIALECTS`. Pure.

import { looksFailed } from "../messages.js"
import { claude } from "./claude.js"
import { events } from "./events.js"
import { Fields } from "./fields.js"
import { genAi } from "./genai.js"
import { langSmith } from "./langsmith.js"
import { mastra } from "./mastra.js"
import { openInference } from "./openinference.js"
import { openLlmetry } from "./openllmetry.js"
import { pydanticAi } from "./pydantic.js"

/**
 * @typedef {import("./values.js").Turn} Turn
 * @typedef {import("./fields.js").Source} Source
 * @typedef {"model" | "tool" | "agent" | "chain" | "step" | "retriever"} Role A chain can be a run; a step cannot.
 *
 * @typedef {object} Facts
 * @property {Role} role
 * @property {Turn[]} instructions
 * @property {Turn[]} input
 * @property {Turn[]} firstInput What an agent began with, if its input also has later prompts, as those of retries.
 * @property {(turn: Turn) => Turn[]} tidyHistory Removes what a framework has added to a turn of the input.
 * @property {Turn[]} output
 * @property {import("../model.js").ToolDefinition[]} tools
 * @property {import("../model.js").RetrievedDocument[]} documents
 * @property {string} rawInput The arguments of a tool or a step.
 * @property {import("./values.js").ToolResult} rawOutput
 * @property {string} toolName
 * @property {string} callId
 * @property {boolean} isFailed Of a tool, whatever the status of its span.
 * @property {boolean} isDeferred Whether a tool has left its result to a later run, as for an approval.
 * @property {boolean} isAbandoned Whether an agent has ended with neither a result nor an error.
 * @property {string} answerTool How the names of the tools begin whose arguments are the answer of this agent.
 * @property {string} model
 * @property {number} inputTokens
 * @property {number} outputTokens
 * @property {number} cost
 * @property {boolean} isSpeech Whether a log record is a message by itself.
 * @property {string} describedCall The id of the tool call that a log record is about.
 *
 * @typedef {{ [Name in keyof Facts]?: (fields: Fields) => Facts[Name] | undefined }} Dialect
 */

const DIALECTS = [genAi, openInference, openLlmetry, langSmith, events, mastra, claude, pydanticAi]

/**
 * An empty fact is a missing one.
 * @template {keyof Facts} Name
 * @param {Source} source @param {Name} name @param {Set<unknown>} [taken] Gets the attributes and events of the fact.
 * @returns {Facts[Name] | undefined}
 */
export function read(source, name, taken) {
  for (const dialect of DIALECTS) {
    const fields = new Fields(source)
    const fact = dialect[name]?.(fields)
    const isEmpty = Array.isArray(fact) ? fact.length === 0 : !fact && fact !== 0
    if (isEmpty) continue
    for (const one of fields.taken) taken?.add(one)
    return fact
  }
  return undefined
}

/**
 * The input with the instructions, which some frameworks record twice.
 * @param {Source} source @param {Set<unknown>} [taken]
 */
export function inputOf(source, taken) {
  const input = read(source, "input", taken) ?? []
  const instructions = read(source, "instructions", taken) ?? []
  const isRepeated = instructions.length > 0 && JSON.stringify(instructions[0]) === JSON.stringify(input[0])
  return isRepeated ? input : [...instructions, ...input]
}

/** The span of a tool as a call with its result. @param {Source} source @returns {Turn} */
export function executionOf(source) {
  const result = read(source, "rawOutput")
  const parts = result?.parts ?? []
  return {
    kind: "tool",
    title: read(source, "toolName") ?? source.span.name,
    id: read(source, "callId") ?? result?.callId ?? "",
    input: read(source, "rawInput") ?? "",
    parts,
    hasResult: !read(source, "isDeferred"),
    isFailed: source.span.error !== undefined || result?.isFailed || read(source, "isFailed") || looksFailed(parts),
  }
}

/** @param {Source} source @returns {import("../model.js").Usage | undefined} */
export function usageOf(source) {
  const input = read(source, "inputTokens")
  const output = read(source, "outputTokens")
  if (input === undefined && output === undefined) return undefined
  return { input: input ?? 0, output: output ?? 0, cost: read(source, "cost") ?? 0 }
}
