// LangSmith, which writes LangChain's own objects as the prompt and the completion of every span. Pure.

import { decoded, list, text } from "../messages.js"
import { documentOf, messagesOfState, resultOf, turnsOf } from "./values.js"

/** @type {import("./index.js").Dialect} */
export const langSmith = {
  role(fields) {
    if (fields.text("langsmith.span.kind") === "retriever") return "retriever"
    if (fields.text("gen_ai.operation.name") !== "chain") return undefined
    return fields.text("langsmith.metadata.langgraph_node") ? "step" : "chain"
  },
  input: (fields) => messagesOfState(fields.take("gen_ai.prompt")),
  output(fields) {
    const completion = decoded(fields.take("gen_ai.completion"))
    const choices = list(completion?.generations ?? completion?.choices).flat()
    return turnsOf(choices.map((choice) => choice?.message ?? { role: "assistant", content: choice?.text }))
  },
  documents(fields) {
    const documents = list(decoded(fields.text("gen_ai.completion"))?.documents)
    return documents.map((document) => documentOf(document?.kwargs ?? document))
  },
  rawInput: (fields) => text(fields.take("gen_ai.prompt")),
  rawOutput: (fields) => resultOf(fields.take("gen_ai.completion")),
  callId: (fields) => fields.text("langsmith.metadata.lc_tool_call_id"),
}
