// One trace of a support agent in OTLP, for tests of its page and for the pictures of the manual.

const TRACE = "5d1c07e2b9a84f36a0c4e87f213b96da"
export const NAME = `traces/${TRACE}`
const START_MS = Date.parse("2024-05-06T10:00:00Z")

export const say = (role, content, ...more) => ({ role, parts: [{ type: "text", content }, ...more] })

export function span(id, parent, name, [from, until], attributes = {}, error = undefined) {
  const textOf = (value) => (typeof value === "string" ? value : JSON.stringify(value))
  const valueOf = (value) => (typeof value === "number" ? { doubleValue: value } : { stringValue: textOf(value) })
  return {
    traceId: TRACE,
    spanId: `${id}`.padStart(16, "0"),
    parentSpanId: parent ? `${parent}`.padStart(16, "0") : "",
    name,
    startTimeUnixNano: `${START_MS + from * 1000}000000`,
    endTimeUnixNano: `${START_MS + until * 1000}000000`,
    attributes: Object.entries(attributes).map(([key, value]) => ({ key, value: valueOf(value) })),
    status: error && { code: 2, message: error },
  }
}

export const chat = (input, output) => ({
  "gen_ai.operation.name": "chat",
  "gen_ai.request.model": "small-model-2024-05-06",
  "gen_ai.usage.input_tokens": `${JSON.stringify(input).length}`,
  "gen_ai.usage.output_tokens": "12",
  "gen_ai.input.messages": input,
  "gen_ai.output.messages": output,
})

/** An agent in a web service, which retrieves a document and calls a tool. */
export function support(error = undefined, user = "ada") {
  const question = [say("system", "Be brief."), say("user", "Where is my kettle?")]
  const call = { role: "assistant", parts: [{ type: "tool_call", id: "c1", name: "track", arguments: { order: 7 } }] }
  const result = { role: "tool", parts: [{ type: "tool_call_response", id: "c1", response: "in Köln" }] }
  const tool = { type: "function", name: "track", description: "Finds a parcel.", parameters: { required: ["order"] } }
  return [
    span(3, 2, "handbook", [2, 3], {
      "openinference.span.kind": "RETRIEVER",
      "retrieval.documents.0.document.content": "Delivery takes *two* days.",
      "retrieval.documents.0.document.metadata": { source: "terms.pdf" },
      "retrieval.documents.0.document.score": 0.75,
    }),
    span(4, 2, "first call", [4, 5], { ...chat(question, [call]), "gen_ai.tool.definitions": [tool], tier: "gold" }),
    span(6, 5, "look-up", [6, 7], { "db.query.text": "select shipments" }),
    span(5, 2, "run track", [6, 8], {
      "gen_ai.operation.name": "execute_tool",
      "gen_ai.tool.name": "track",
      "gen_ai.tool.call.id": "c1",
      "gen_ai.tool.call.result": "in Köln",
    }),
    span(7, 2, "second call", [9, 12], chat([...question, call, result], [say("assistant", "It is **near**.")])),
    span(2, 1, "support", [1, 13], { "gen_ai.operation.name": "invoke_agent" }, error),
    span(1, 0, "POST /chat", [0, 14], { "user.id": user, "session.id": `chat-${user}` }),
  ]
}

export const requestOf = (spans) => JSON.stringify({ resourceSpans: [{ scopeSpans: [{ spans }] }] })
