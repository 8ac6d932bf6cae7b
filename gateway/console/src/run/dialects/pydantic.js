// What Pydantic AI adds to the conventions. A failed call of a model has no messages, but its agent has them. Pure.

import { decoded, list } from "../messages.js"
import { turnsOf } from "./values.js"

/** @typedef {import("./fields.js").Fields} Fields */

const PYDANTIC_MESSAGES = "pydantic_ai.all_messages"
const FIRST_NEW = "pydantic_ai.new_message_index"

/** @type {import("./index.js").Dialect} */
export const pydanticAi = {
  input(fields) {
    const messages = messagesOf(fields)
    return turnsOf(endsWithAnswer(messages) ? messages.slice(0, -1) : messages)
  },
  firstInput(fields) {
    const messages = messagesOf(fields)
    const start = fields.number(FIRST_NEW) ?? 0
    const end = messages.findIndex((message, index) => index >= start && message?.role === "assistant")
    return turnsOf(end < 0 ? messages : messages.slice(0, end))
  },
  output(fields) {
    const messages = messagesOf(fields)
    return turnsOf(endsWithAnswer(messages) ? messages.slice(-1) : [])
  },
  isAbandoned(fields) {
    if (fields.span.error !== undefined || hasResult(fields)) return false
    // The list is empty until the first call of the model has ended.
    return hasContent(fields) || fields.text(PYDANTIC_MESSAGES) === "[]"
  },
  isDeferred: (fields) => !!fields.text("pydantic_ai.tool.deferral.name"),
  answerTool: (fields) => (hasResult(fields) ? "final_result" : undefined),
}

/** @param {Fields} fields */
const hasResult = ({ span }) => span.attributes.final_result !== undefined

/** @param {Fields} fields */
const hasContent = (fields) => fields.text(PYDANTIC_MESSAGES)?.includes('"content":')

/** @param {import("../model.js").Json[]} messages */
const endsWithAnswer = (messages) => messages.at(-1)?.role === "assistant"

/** None if they are all of earlier runs. @param {Fields} fields */
function messagesOf(fields) {
  if (!hasContent(fields)) return []
  const messages = list(decoded(fields.take(PYDANTIC_MESSAGES)))
  return messages.length === fields.number(FIRST_NEW) ? [] : messages
}
