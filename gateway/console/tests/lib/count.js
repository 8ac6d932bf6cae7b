// Counts the messages, calls, results, failures and tokens in a transcript file. It shares no code with the console.
//
// A message is what a person or a model has written in one piece. Calls, results and reasoning are none.

const sum = (values) => values.reduce((total, value) => total + (value ?? 0), 0)
const blocksOf = ({ content }) => (Array.isArray(content) ? content : content ? [{ type: "text" }] : [])
const counted = (values, isCounted) => values.filter(isCounted).length
const isWritten = (block) => ["text", "image", "image_url"].includes(block?.type) && block.text !== ""
const pieces = (blocks) => counted(blocks, (block, at) => isWritten(block) && !isWritten(blocks[at - 1]))

function chat(messages) {
  const results = messages.filter(({ role }) => role === "tool")
  return {
    messages: counted(messages, ({ role, content, refusal }) => role !== "tool" && (content || refusal)),
    calls: sum(messages.map((message) => message.tool_calls?.length)),
    results: results.length,
    failed: counted(results, ({ content }) => /^Error\b/i.test(content)),
    tokens: 0,
  }
}

function claude(entries) {
  const messages = entries.flatMap(({ message }) => message ?? [])
  const blocks = messages.flatMap(blocksOf)
  const usages = [...new Map(messages.filter(({ usage }) => usage).map(({ id, usage }) => [id, usage])).values()]
  return {
    messages: sum(messages.map(blocksOf).map(pieces)),
    calls: counted(blocks, ({ type }) => type === "tool_use"),
    results: counted(blocks, ({ type }) => type === "tool_result"),
    failed: counted(blocks, (block) => block.is_error),
    tokens: sum(
      usages.flatMap((one) => [one.input_tokens, one.cache_creation_input_tokens, one.cache_read_input_tokens, one.output_tokens]),
    ),
  }
}

function pi(entries) {
  const messages = entries.flatMap(({ message }) => message ?? [])
  const shells = messages.filter(({ role }) => role === "bashExecution")
  return {
    messages: sum(messages.filter(({ role }) => role !== "toolResult").map((message) => pieces(blocksOf(message)))),
    calls: counted(messages.flatMap(blocksOf), ({ type }) => type === "toolCall") + shells.length,
    results: counted(messages, ({ role }) => role === "toolResult") + shells.length,
    failed: counted(messages, ({ isError, exitCode }) => isError || exitCode),
    tokens: sum(messages.flatMap(({ usage }) => (usage ? [usage.input, usage.output, usage.cacheRead, usage.cacheWrite] : []))),
  }
}

function openHands(events) {
  const ofTools = events.filter((event) => event.tool_call_metadata)
  const responses = new Map(ofTools.map(({ tool_call_metadata: { model_response: response } }) => [response.id, response.usage]))
  return {
    messages: counted(events, ({ action, args }) => action === "message" || args?.thought),
    calls: counted(ofTools, ({ action }) => action),
    results: counted(ofTools, ({ observation }) => observation),
    failed: counted(ofTools, ({ success }) => success === false),
    tokens: sum([...responses.values()].map((usage) => usage.total_tokens)),
  }
}

function codex(lines) {
  const ofType = (...types) => lines.map(({ payload }) => payload).filter(({ type }) => types.includes(type))
  return {
    messages: ofType("user_message", "agent_message").length,
    calls: ofType("function_call").length,
    results: ofType("function_call_output").length,
    failed: counted(ofType("function_call_output"), ({ output }) => /"exit_code":[1-9]/.test(output)),
    tokens: ofType("token_count").at(-1)?.info.total_token_usage.total_tokens ?? 0,
  }
}

function openInference(requests) {
  const spans = requests
    .flatMap((request) => request.resourceSpans)
    .flatMap((resource) => resource.scopeSpans.flatMap((scope) => scope.spans))
  const attributes = spans.flatMap((span) => span.attributes).map(({ key, value }) => [key, Object.values(value)[0]])
  const values = (pattern) => attributes.filter(([key]) => pattern.test(key)).map(([, value]) => value)
  const models = spans.filter((span) => span.attributes.some(({ value }) => value.stringValue === "LLM"))
  const texts = models.flatMap(({ attributes }) => {
    const all = new Map(attributes.map(({ key, value }) => [key, value.stringValue]))
    const written = [...all].filter(([key]) => key.endsWith(".message.content") && all.get(key.replace(/content$/, "role")) !== "tool")
    return written.map(([, text]) => text)
  })
  const tools = spans.filter((span) => span.attributes.some(({ value }) => value.stringValue === "TOOL"))
  return {
    messages: new Set(texts).size,
    calls: tools.length,
    results: tools.length,
    failed: counted(tools, ({ status }) => status?.code === "STATUS_CODE_ERROR"),
    tokens: sum(values(/^llm\.token_count\.total$/).map(Number)),
  }
}

/** The counts of each run in the text of a file. */
export function countsIn(text) {
  const lines = /^\{.*\}\r?\n\{/.test(text) && text.split("\n").filter((line) => line.trim())
  const all = lines ? lines.map((line) => JSON.parse(line)) : JSON.parse(text)
  if (all.history) return [chat(all.history)]
  if (all[0].traj) return all.map(({ traj }) => chat(traj))
  const has = (key) => all.some((event) => key in event)
  return [(has("uuid") ? claude : has("payload") ? codex : has("source") ? openHands : has("resourceSpans") ? openInference : pi)(all)]
}
