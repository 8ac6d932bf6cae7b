// OpenInference, which spreads messages over numbered attributes: LangChain, OpenAI Agents, CrewAI, LlamaIndex. Pure.

import { decoded, list, text } from "../messages.js"
import { numbered } from "./fields.js"
import { definitionOf, documentOf, resultOf, turnsOf } from "./values.js"

const REDACTED = "__REDACTED__"
const INTERRUPT = "langgraph.errors.GraphInterrupt"

/** @type {Map<unknown, import("./index.js").Role>} */
const ROLES = new Map([
  ["LLM", "model"],
  ["TOOL", "tool"],
  ["AGENT", "agent"],
  ["CHAIN", "chain"],
  ["RETRIEVER", "retriever"],
])

/** @type {import("./index.js").Dialect} */
export const openInference = {
  role(fields) {
    const role = ROLES.get(fields.text("openinference.span.kind"))
    if (role !== "agent" && role !== "chain") return role
    if (fields.text("metadata")?.includes("langgraph_node")) return "step"
    return role === "chain" && /openai.agents/.test(fields.span.scope) ? "step" : role
  },
  input(fields) {
    const turns = turnsOf(fields.takeNumbered("llm.input_messages").map((one) => messageOf(one, "unknown role")))
    restoreImages(turns, fields.text("input.value"))
    return turns
  },
  output: (fields) => turnsOf(fields.takeNumbered("llm.output_messages").map((one) => messageOf(one, "assistant"))),
  tools: (fields) => fields.takeNumbered("llm.tools").map((tool) => definitionOf(decoded(tool["tool.json_schema"]))),
  documents(fields) {
    const documents = fields.takeNumbered("retrieval.documents")
    // Only the source is shown of the metadata, so it also stays among the attributes.
    fields.taken = fields.taken.filter((key) => !text(key).endsWith(".metadata"))
    return documents.map((document) => documentOf(without("document.", document)))
  },
  rawInput: (fields) => text(fields.take("input.value")),
  rawOutput: (fields) => resultOf(fields.take("output.value")),
  toolName: (fields) => fields.text("tool.name"),
  callId: (fields) => fields.text("tool.id", "tool_call.id") ?? text(decoded(fields.text("metadata"))?.lc_tool_call_id),
  isDeferred: ({ span }) => span.events.some(({ attributes }) => attributes["exception.type"] === INTERRUPT),
  model: (fields) => fields.text("llm.model_name"),
  inputTokens: (fields) => fields.number("llm.token_count.prompt"),
  outputTokens: (fields) => fields.number("llm.token_count.completion"),
  cost: (fields) => fields.number("llm.cost.total"),
}

/** @param {import("./values.js").Turn[]} turns */
const imagesIn = (turns) => turns.flatMap(({ parts }) => parts).filter(({ kind }) => kind === "image")

/**
 * Large images are left out of the messages, but the raw input can have them.
 * @param {import("./values.js").Turn[]} turns @param {string | undefined} rawInput
 */
function restoreImages(turns, rawInput) {
  const images = imagesIn(turns)
  if (!images.some((image) => image.text === REDACTED)) return
  const originals = imagesIn(turnsOf(list(decoded(rawInput)?.messages).flat()))
  if (originals.length !== images.length) return
  for (const [index, image] of images.entries()) Object.assign(image, originals[index])
}

/** @param {Record<string, unknown>} members @param {string} defaultRole */
function messageOf(members, defaultRole) {
  const blocks = numbered(members, "message.contents").map((block) => ({
    ...without("message_content.", block),
    url: block["message_content.image.image.url"],
  }))
  return {
    role: members["message.role"] ?? defaultRole,
    name: members["message.name"],
    content: members["message.content"] ?? blocks,
    tool_call_id: members["message.tool_call_id"],
    tool_calls: numbered(members, "message.tool_calls").map((call) => ({
      id: call["tool_call.id"],
      name: call["tool_call.function.name"],
      arguments: call["tool_call.function.arguments"],
    })),
  }
}

/** @param {string} prefix @param {Record<string, unknown>} members */
const without = (prefix, members) =>
  Object.fromEntries(Object.entries(members).map(([key, value]) => [key.replace(prefix, ""), value]))
