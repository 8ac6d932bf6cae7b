// Writes the spans of agents, models and tools in each dialect. It shares no code with the console.
//
// A message is `{ role, text, calls }`, or a result `{ role: "tool", id, text }`. A call is `{ id, name, args }`.
// A writer returns `attributes`, and perhaps `events`, `logs`, and the attributes of a `step` around the span.

const json = JSON.stringify
/** Another spelling of the same arguments. */
const respelled = (args) => json(Object.fromEntries(Object.entries(args).toReversed()), undefined, 1)
const operation = (name) => ({ "gen_ai.operation.name": name })
const chat = ({ model, usage }) => ({
  ...operation("chat"),
  "gen_ai.request.model": model,
  "gen_ai.usage.input_tokens": usage?.[0],
  "gen_ai.usage.output_tokens": usage?.[1],
})
const execute = ({ id, name }) => ({
  ...operation("execute_tool"),
  "gen_ai.tool.name": name,
  "gen_ai.tool.call.id": id,
})
const asked = (text) => [{ role: "user", text }]
const answered = (text) => (text ? [{ role: "assistant", text }] : [])
const functionOf = ({ id, name, args }) => ({ id, function: { name, arguments: json(args) } })

/** A tree as attributes with dotted names. */
function flat(value, path = []) {
  if (typeof value !== "object") return { [path.join(".")]: value }
  return Object.assign({}, ...Object.entries(value).map(([key, inner]) => flat(inner, [...path, key])))
}

function genAiMessage({ role, id, text, calls = [] }) {
  if (role === "tool") return { role, parts: [{ type: "tool_call_response", id, response: text }] }
  const parts = calls.map(({ id, name, args }) => ({ type: "tool_call", id, name, arguments: args }))
  return { role, parts: text ? [{ type: "text", content: text }, ...parts] : parts }
}

const genAiMessages = (input = [], output = []) => ({
  "gen_ai.input.messages": json(input.map(genAiMessage)),
  "gen_ai.output.messages": json(output.map(genAiMessage)),
})

export const genAi = {
  agent: ({ question, answer }) => ({
    attributes: { ...operation("invoke_agent"), ...genAiMessages(asked(question), answered(answer)) },
  }),
  model: (call) => ({ attributes: { ...chat(call), ...genAiMessages(call.input, call.output) } }),
  tool: (call) => ({
    attributes: {
      ...execute(call),
      "gen_ai.tool.call.arguments": call.args && respelled(call.args),
      "gen_ai.tool.call.result": call.result,
    },
  }),
}

const adk = { ...genAi, tool: (call) => genAi.tool({ ...call, id: `adk-${call.id}` }) }

function strandsBlocks({ role, id, text, calls = [] }) {
  if (role === "tool") return json([{ toolResult: { toolUseId: id, content: [{ text }] } }])
  const uses = calls.map(({ id, name, args }) => ({ toolUse: { toolUseId: id, name, input: args } }))
  return json(text ? [{ text }, ...uses] : uses)
}

const strandsEvents = (input, output) => [
  ...input.map((one) => ({ name: `gen_ai.${one.role}.message`, attributes: { content: strandsBlocks(one) } })),
  ...output.map((one) => ({ name: "gen_ai.choice", attributes: { message: strandsBlocks(one) } })),
]

const strands = {
  agent: ({ question, answer }) => ({
    attributes: operation("invoke_agent"),
    events: strandsEvents(asked(question), answered(answer)),
  }),
  model: (call) => ({ attributes: chat(call), events: strandsEvents(call.input, call.output) }),
  tool: (call) => ({
    attributes: execute(call),
    events: [
      { name: "gen_ai.tool.message", attributes: { content: respelled(call.args) } },
      ...strandsEvents([], answered(call.result)),
    ],
  }),
}

const logBody = ({ id, text, calls }) => ({ id, content: text, tool_calls: calls?.map(functionOf) })

const genAiLogs = {
  ...genAi,
  model: (call) => ({
    attributes: chat(call),
    logs: [
      ...call.input.map((one) => ({ name: `gen_ai.${one.role}.message`, body: logBody(one) })),
      ...call.output.map((one) => ({ name: "gen_ai.choice", body: { message: logBody(one) } })),
    ],
  }),
}

const openInferenceMessage = ({ role, id, text, calls = [] }) => ({
  message: { role, content: text, tool_call_id: id, tool_calls: calls.map((one) => ({ tool_call: functionOf(one) })) },
})
const kind = (name, input, output) => ({
  "openinference.span.kind": name,
  "input.value": input,
  "output.value": output,
})

const openInference = {
  agent: ({ question, answer }) => ({ attributes: kind("AGENT", question, answer) }),
  model: ({ input, output, model, usage }) => ({
    attributes: flat({
      ...kind("LLM"),
      "llm.input_messages": input.map(openInferenceMessage),
      "llm.output_messages": output.map(openInferenceMessage),
      "llm.model_name": model,
      "llm.token_count": { prompt: usage?.[0], completion: usage?.[1] },
    }),
  }),
  tool: ({ name, args, result }) => ({ attributes: { ...kind("TOOL", respelled(args), result), "tool.name": name } }),
}

const LANGCHAIN_TYPES = { user: "human", assistant: "ai", system: "system", tool: "tool" }
const langChainMessage = ({ role, id, text = "", calls }) => ({
  kwargs: { type: LANGCHAIN_TYPES[role], content: text, tool_call_id: id, tool_calls: calls },
})
const stateOf = (question) => json({ messages: [["user", question]] })
const graphNode = { ...kind("CHAIN"), metadata: json({ langgraph_node: "node" }) }

const langGraph = {
  agent: ({ question }) => ({ attributes: kind("CHAIN", stateOf(question)) }),
  model: (call) => ({ ...openInference.model(call), step: graphNode }),
  tool({ id, name, args, result }) {
    const values = Object.values(args)
    const input = values.length === 1 ? values[0] : respelled(args)
    const output = result && json(langChainMessage({ role: "tool", id, text: result }))
    return { attributes: { ...kind("TOOL", input, output), "tool.name": name }, step: graphNode }
  },
}

const langSmith = {
  agent: ({ question }) => ({ attributes: { ...operation("chain"), "gen_ai.prompt": stateOf(question) } }),
  model(call) {
    const generations = call.output.map((message) => [{ message: langChainMessage(message) }])
    const attributes = {
      ...chat(call),
      "gen_ai.prompt": json({ messages: [call.input.map(langChainMessage)] }),
      "gen_ai.completion": generations.length > 0 ? json({ generations }) : undefined,
    }
    return { attributes, step: { ...operation("chain"), "langsmith.metadata.langgraph_node": "model" } }
  },
  tool(call) {
    const completion = call.result && json({ output: langChainMessage({ role: "tool", text: call.result }) })
    return { attributes: { ...execute(call), "gen_ai.prompt": respelled(call.args), "gen_ai.completion": completion } }
  },
}

const openLlmetryMessage = ({ role, id, text, calls = [] }) => ({
  role,
  content: text,
  tool_call_id: id,
  tool_calls: calls.map(({ id, name, args }) => ({ id, name, arguments: json(args) })),
})

const openLlmetry = {
  agent: () => ({ attributes: { "traceloop.span.kind": "agent" } }),
  model: ({ input, output, model, usage }) => ({
    attributes: flat({
      "llm.request.type": "chat",
      "gen_ai.request.model": model,
      "gen_ai.prompt": input.map(openLlmetryMessage),
      "gen_ai.completion": output.map(openLlmetryMessage),
      "gen_ai.usage": { prompt_tokens: usage?.[0], completion_tokens: usage?.[1] },
    }),
  }),
  tool: ({ name, args, result }) => ({
    attributes: flat({
      "traceloop.span.kind": "tool",
      "traceloop.entity": { name, input: json({ args: [], kwargs: args }), output: json(result) },
    }),
  }),
}

function mastraMessage({ role, text, calls = [] }) {
  const placeholder = calls.map(({ name }) => `[tool: ${name}]`).join("")
  const content = role === "tool" ? "[tool-result: tool]" : (text ?? "") + placeholder
  return { role, parts: [{ type: "text", content }] }
}

const mastra = {
  lacksResultsInHistory: true,
  agent: ({ question }) => ({ attributes: { ...operation("invoke_agent"), "mastra.agent_run.input": question } }),
  model(call) {
    const { text, calls = [] } = call.output[0] ?? {}
    const toolCalls = calls.map(({ id, name, args }) => ({ toolCallId: id, toolName: name, args }))
    const input = json(call.input.map(mastraMessage))
    return {
      attributes: { ...chat(call), "mastra.span.type": "model_inference", "gen_ai.input.messages": input },
      step: { "mastra.model_step.output": json({ text, toolCalls }) },
    }
  },
  tool: genAi.tool,
}

const claude = {
  lacksHistory: true,
  lacksResultsInHistory: true,
  agent: ({ question }) => ({
    attributes: { ...operation("invoke_agent"), user_prompt: question },
    logs: [{ name: "user_prompt", attributes: { prompt: question } }],
  }),
  model: (call) => ({
    attributes: chat(call),
    logs: call.output.map(({ text }) => ({ name: "assistant_response", attributes: { response: text } })),
  }),
  tool: (call) => ({
    attributes: execute(call),
    events: [{ name: "tool.output", attributes: { output: call.result } }],
    logs: [{ name: "tool_result", attributes: { tool_use_id: call.id, tool_input: json(call.args) } }],
  }),
}

export const DIALECTS = {
  genAi,
  adk,
  strands,
  genAiLogs,
  openInference,
  langGraph,
  langSmith,
  openLlmetry,
  mastra,
  claude,
}
