// OpenLLMetry by Traceloop, with numbered prompts and completions. Pure.

import { decoded, text } from "../messages.js"
import { numbered } from "./fields.js"
import { blocksOrText, definitionOf, resultOf, turnsOf } from "./values.js"

/** @type {Map<unknown, import("./index.js").Role>} */
const ROLES = new Map([
  ["chat", "model"],
  ["completion", "model"],
  ["tool", "tool"],
  ["agent", "agent"],
  ["workflow", "chain"],
])

/** @type {import("./index.js").Dialect} */
export const openLlmetry = {
  role: (fields) => ROLES.get(fields.text("llm.request.type", "traceloop.span.kind")),
  input: (fields) => turnsOf(fields.takeNumbered("gen_ai.prompt").map((one) => messageOf(one, "user"))),
  output: (fields) => turnsOf(fields.takeNumbered("gen_ai.completion").map((one) => messageOf(one, "assistant"))),
  tools: (fields) => fields.takeNumbered("llm.request.functions").map(definitionOf),
  rawInput(fields) {
    const input = fields.take("traceloop.entity.input")
    const call = decoded(input)
    const hasOnlyKeywords = call?.args?.length === 0 && call.kwargs
    return text(hasOnlyKeywords ? call.kwargs : input)
  },
  rawOutput: (fields) => resultOf(fields.take("traceloop.entity.output")),
  toolName: (fields) => fields.text("traceloop.entity.name"),
}

/** @param {Record<string, unknown>} members @param {string} defaultRole */
const messageOf = (members, defaultRole) => ({
  role: members.role ?? defaultRole,
  content: blocksOrText(members.content ?? ""),
  tool_call_id: members.tool_call_id,
  tool_calls: numbered(members, "tool_calls").map((call) => ({
    id: call.id,
    name: call.name ?? call["function.name"],
    arguments: call.arguments ?? call["function.arguments"],
  })),
})
