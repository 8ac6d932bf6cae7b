// Claude Code and the Claude Agent SDK, whose answers and arguments are only in log records. Pure.

import { partsOf, text } from "../messages.js"
import { resultOf, said } from "./values.js"

/** @type {import("./index.js").Dialect} */
export const claude = {
  isSpeech: ({ span }) => span.name === "user_prompt" || span.name === "assistant_response",
  describedCall: (fields) => (fields.span.name === "tool_result" ? fields.text("tool_use_id") : undefined),
  input: (fields) => said("user", text(fields.take(fields.span.name === "user_prompt" ? "prompt" : "user_prompt"))),
  output(fields) {
    if (fields.span.name !== "assistant_response") return []
    const response = text(fields.take("response"))
    const isTitle = fields.text("query_source") === "generate_session_title"
    return isTitle ? [{ kind: "note", title: "title", parts: partsOf(response) }] : said("assistant", response)
  },
  rawInput: (fields) => (fields.text("tool_use_id", "gen_ai.tool.call.id") ? text(fields.take("tool_input")) : ""),
  rawOutput(fields) {
    const [printed] = fields.takeEvents(/^tool\.output$/)
    return resultOf(printed?.attributes.content ?? printed?.attributes.output)
  },
  isFailed: ({ span, logs }) => [span, ...logs].some(({ attributes }) => text(attributes.success) === "false"),
  cost: (fields) => fields.number("cost_usd"),
}
