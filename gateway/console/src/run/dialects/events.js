// The older conventions for GenAI, in which each message is an event of a span or a log record, as in Strands. Pure.

import { decoded, partsOf, text } from "../messages.js"
import { blocksOrText, turnsOf } from "./values.js"

const MESSAGE = /^gen_ai\.(\w+)\.message$/
const TOOL_MESSAGE = /^gen_ai\.tool\.message$/
const CHOICE = /^gen_ai\.choice$/

/** @type {import("./index.js").Dialect} */
export const events = {
  input: (fields) => turnsOf(fields.takeEvents(MESSAGE).flatMap(messageOf)),
  output: (fields) => turnsOf(fields.takeEvents(CHOICE).flatMap(messageOf)),
  rawInput: (fields) => (isTool(fields) ? text(fields.takeEvents(TOOL_MESSAGE)[0]?.attributes.content) : ""),
  rawOutput(fields) {
    const [choice] = isTool(fields) ? fields.takeEvents(CHOICE) : []
    return choice && { parts: partsOf(blocksOrText(choice.attributes.message)) }
  },
  isFailed: (fields) => fields.text("gen_ai.tool.status") === "error",
}

/** @param {import("./fields.js").Fields} fields */
const isTool = (fields) => fields.text("gen_ai.operation.name") === "execute_tool"

/** An event without recorded content has no message. @param {import("../spans/decode.js").SpanEvent} event */
function messageOf({ name, attributes }) {
  const role = MESSAGE.exec(name)?.[1] ?? "assistant"
  const given = attributes.message ?? attributes
  const parsed = decoded(given)
  const isMessage = parsed.content !== undefined || parsed.tool_calls !== undefined
  if (isMessage) {
    return [{ role, content: blocksOrText(parsed.content), tool_calls: parsed.tool_calls, tool_call_id: parsed.id }]
  }
  return typeof given === "string" || Array.isArray(given) ? [{ role, content: blocksOrText(given) }] : []
}
