// OpenTelemetry's conventions for GenAI: Pydantic AI, the AI SDK, Google ADK and Microsoft Agent Framework. Pure.

import { decoded, list, text } from "../messages.js"
import { blocksOrText, definitionOf, documentOf, resultOf, said, turnsOf } from "./values.js"

/** @type {Map<unknown, import("./index.js").Role>} */
const ROLES = new Map([
  ["chat", "model"],
  ["generate_content", "model"],
  ["text_completion", "model"],
  ["execute_tool", "tool"],
  ["invoke_agent", "agent"],
  ["invoke_workflow", "chain"],
  ["retrieval", "retriever"],
])

/** @type {import("./index.js").Dialect} */
export const genAi = {
  role(fields) {
    // Google ADK adds a span that repeats the results of parallel calls.
    if (fields.text("gen_ai.tool.name") === "(merged tools)") return "step"
    return ROLES.get(fields.text("gen_ai.operation.name"))
  },
  instructions: (fields) => said("system", blocksOrText(fields.take("gen_ai.system_instructions"))),
  input: (fields) => messagesIn(fields.take("gen_ai.input.messages")),
  output: (fields) => messagesIn(fields.take("gen_ai.output.messages")),
  tools: (fields) => list(decoded(fields.take("gen_ai.tool.definitions"))).map(definitionOf),
  documents: (fields) => list(decoded(fields.take("gen_ai.retrieval.documents"))).map(documentOf),
  rawInput: (fields) => text(fields.take("gen_ai.tool.call.arguments") ?? fields.take("gen_ai.retrieval.query.text")),
  rawOutput(fields) {
    const result = fields.take("gen_ai.tool.call.result")
    // Google ADK gives a tool that has thrown an empty result.
    return fields.span.error !== undefined && result === "{}" ? undefined : resultOf(result)
  },
  toolName: (fields) => fields.text("gen_ai.tool.name"),
  callId: (fields) => fields.text("gen_ai.tool.call.id"),
  model: (fields) => fields.text("gen_ai.response.model", "gen_ai.request.model"),
  inputTokens: (fields) => fields.number("gen_ai.usage.input_tokens", "gen_ai.usage.prompt_tokens"),
  outputTokens: (fields) => fields.number("gen_ai.usage.output_tokens", "gen_ai.usage.completion_tokens"),
  cost: (fields) => fields.number("operation.cost"),
}

/** A text that an exporter has cut off becomes a note. @param {unknown} value */
const messagesIn = (value) => turnsOf([decoded(value) || []].flat())
