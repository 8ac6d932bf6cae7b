// Mastra, which records the answer of a model on the step around its call. Pure.

import { decoded, list, text } from "../messages.js"
import { resultOf, said, turnsOf } from "./values.js"

/** Mastra writes these texts into a history in place of calls and results. */
const PLACEHOLDER = /\[tool(-result)?: [\w.-]+\]/g

/** @type {import("./index.js").Dialect} */
export const mastra = {
  input(fields) {
    const input = fields.take("mastra.agent_run.input")
    const messages = list(decoded(input))
    return messages[0]?.role ? turnsOf(messages) : said("user", input)
  },
  output(fields) {
    const hasAnswered = fields.text("gen_ai.operation.name") === "chat" && fields.span.error === undefined
    const step = hasAnswered ? fields.parent?.attributes["mastra.model_step.output"] : undefined
    const output = decoded(step)
    const calls = list(output?.toolCalls).map((call) => ({ ...call, id: call?.toolCallId, name: call?.toolName }))
    if (!output?.text && calls.length === 0) return []
    return turnsOf([{ role: "assistant", content: output.text, tool_calls: calls }])
  },
  tidyHistory: (fields) => (fields.text("mastra.span.type") ? withoutPlaceholders : undefined),
  rawInput: (fields) => text(fields.take(`mastra.${fields.text("mastra.span.type")}.input`)),
  rawOutput: (fields) => resultOf(fields.take(`mastra.${fields.text("mastra.span.type")}.output`)),
}

/** @param {import("./values.js").Turn} turn */
function withoutPlaceholders(turn) {
  if (turn.title === "user" || !turn.parts.some((part) => part.text.search(PLACEHOLDER) >= 0)) return [turn]
  const cleaned = turn.parts.map((part) => ({ ...part, text: part.text.replace(PLACEHOLDER, "") }))
  const parts = cleaned.filter((part) => part.text.trim())
  return parts.length > 0 ? [{ ...turn, parts }] : []
}
