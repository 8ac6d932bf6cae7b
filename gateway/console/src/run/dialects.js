// Finds messages, calls and tokens in spans: by the GenAI conventions, by OpenInference, and in the attributes of some frameworks.
// Each call of a model repeats the history, which is shown once. Pure.

import { isJson, plain } from "../lib/json.js"
import { addMessage, addResult, decoded, list, partsOf, roleOf, text, usual } from "./messages.js"
import { Run, textOf } from "./model.js"

/**
 * @typedef {import("./traces.js").Span} Span
 * @typedef {import("./model.js").Item} Item
 * @typedef {import("./model.js").Json} Json
 */

const EARLY_MAX = 1000
const MESSAGE_EVENT = /^gen_ai\.(\w+)\.message$|^gen_ai\.choice$/

/** @param {Span} span */
export const isModel = (span) =>
  !("body" in span) &&
  /^(chat|generate_content|text_completion|LLM)$/.test(
    span.attributes["gen_ai.operation.name"] ?? span.attributes["openinference.span.kind"] ?? span.attributes["llm.request.type"],
  )

/** @param {Span} span */
export function toolNameOf({ attributes: all, name }) {
  const isTool = all["gen_ai.operation.name"] === "execute_tool" || all["openinference.span.kind"] === "TOOL"
  const tool = isTool ? text(all["gen_ai.tool.name"] ?? all["tool.name"]) || name : ""
  // Google ADK adds a span that repeats the results of parallel calls.
  return tool === "(merged tools)" ? "" : tool
}

/** The objects in attributes such as `PREFIX.0.message.role`. @param {Json} attributes @param {string} prefix @returns {Json[]} */
function numbered(attributes, prefix) {
  /** @type {Map<number, Json>} */
  const found = new Map()
  for (const [key, value] of Object.entries(attributes)) {
    const [, index, rest] =
      (key.startsWith(prefix) && /^\.(\d+)\.(?:(?:message|message_content|tool_call)\.)?(.+)/.exec(key.slice(prefix.length))) || []
    if (rest) found.set(Number(index), Object.assign(found.get(Number(index)) ?? Object.create(null), { [rest]: value }))
  }
  return [...found].toSorted(([a], [b]) => a - b).map(([, object]) => object)
}

/** The messages that OpenInference and OpenLLMetry spread over attributes. @param {Json} attributes @param {string} prefix */
function spread(attributes, prefix) {
  return numbered(attributes, prefix).map((message) => ({
    role: message.role ?? "assistant",
    content: message.content ?? numbered(message, "contents").map((part) => ({ ...part, url: part["image.image.url"] })),
    tool_call_id: message.tool_call_id,
    tool_calls: numbered(message, "tool_calls").map((call) => ({
      id: call.id,
      name: call["function.name"] ?? call.name,
      arguments: call["function.arguments"] ?? call.arguments,
    })),
  }))
}

export class Dialects {
  /** The texts that are shown, and the questions with their positions in the history. @type {Set<string>} */
  #seen = new Set()
  /** By the id of their span. @type {Map<string, Span[]>} */
  #logs = new Map()
  /** @type {Map<string, Span>} */
  #answers = new Map()
  /** Calls that have run before the span of their model has ended, as in Google ADK. @type {Set<Item>} */
  #early = new Set()
  #run

  /** @param {Run} run @param {Span[]} spans */
  constructor(run, spans) {
    this.#run = run
    for (const log of spans) if ("body" in log && !this.#logs.get(log.parentId)?.push(log)) this.#logs.set(log.parentId, [log])
  }

  /** The messages that a model got, and those that it returned. @param {Span} span @returns {[Json[], Json[]]} */
  #messages(span) {
    const logs = this.#logs.get(span.id) ?? []
    const all = Object.assign({}, ...[...span.events, ...logs].map(({ attributes }) => attributes), span.attributes)
    const events = [...span.events, ...logs.map(({ name, body }) => ({ name, attributes: body ?? {} }))]
    const told = events.flatMap(({ name, attributes }) => {
      const [isMessage, role] = MESSAGE_EVENT.exec(name) ?? []
      const inner = decoded(attributes.message) ?? attributes
      const content = Array.isArray(inner) || typeof inner === "string" ? inner : decoded(inner.content)
      return isMessage
        ? [{ isOutput: !role, role: role ?? "assistant", content, tool_calls: inner.tool_calls, tool_call_id: inner.id }]
        : []
    })
    /** @param {Json[][]} lists */
    const first = (...lists) => lists.find(({ length }) => length > 0) ?? []
    const input = first(
      list(decoded(all["gen_ai.input.messages"])),
      spread(all, "llm.input_messages"),
      spread(all, "gen_ai.prompt"),
      list(decoded(all["gen_ai.prompt"])?.messages).flat(),
      told.filter(({ isOutput }) => !isOutput),
    )
    const output = first(
      list(decoded(all["gen_ai.output.messages"])),
      spread(all, "llm.output_messages"),
      spread(all, "gen_ai.completion"),
      list(decoded(all["gen_ai.completion"])?.generations).flatMap((some) => list(some).map((one) => one?.message)),
      told.filter(({ isOutput }) => isOutput),
    )
    const system = all["gen_ai.system_instructions"]
    return [system ? [{ role: "system", content: decoded(system) }, ...input] : input, output]
  }

  /** Adds what a span begins with. Returns the call of a tool that it runs. @param {Span} span @param {boolean} isCall */
  start(span, isCall) {
    const [run, all, name] = [this.#run, span.attributes, toolNameOf(span)]
    const prompt = all.user_prompt ?? (span.name === "user_prompt" ? all.prompt : undefined)
    // Claude tells the prompt in a span, and again in a log record of that span.
    if (prompt && this.#isNew(`${"body" in span ? span.parentId : span.id} ${prompt}`)) run.add("message", "user", text(prompt))
    const isAside = all.query_source === "generate_session_title"
    if (span.name === "assistant_response") run.add(isAside ? "note" : "message", isAside ? "title" : "assistant", text(all.response))
    if (span.name === "tool_result") Object.assign(run.find("tool", text(all.tool_use_id)) ?? {}, { input: text(all.tool_input) })
    if (isCall) this.#addInput(this.#messages(span)[0].map(usual))
    if (!name) return undefined
    const told = (/** @type {string} */ name) => span.events.find((event) => event.name === name)?.attributes
    const id = text(all["gen_ai.tool.call.id"] ?? all["tool.id"])
    const input = all["gen_ai.tool.call.arguments"] ?? all["input.value"] ?? all["gen_ai.prompt"] ?? told("gen_ai.tool.message")?.content
    const announced = run.waiting(id || "-") ?? run.waiting("", name)
    const call = announced ?? run.call(id, name, text(input))
    if (!announced && this.#early.size < EARLY_MAX) this.#early.add(call)
    const printed = told("tool.output")
    const output =
      all["gen_ai.tool.call.result"] ??
      all["output.value"] ??
      all["gen_ai.completion"] ??
      decoded(told("gen_ai.choice")?.message) ??
      printed?.content ??
      printed?.output
    const message = usual(decoded(output)?.output ?? decoded(output))
    const isFailed = span.error !== undefined || all.success === false || all["gen_ai.tool.status"] === "error" || undefined
    return addResult(
      run,
      call.id,
      isFailed && output === "{}"
        ? undefined
        : message?.role === "tool"
          ? message.content
          : typeof output === "string" && isJson(output)
            ? plain(output)
            : output,
      isFailed,
      name,
    )
  }

  /** Adds what a span ends with. @param {Span} span @param {Item} item @param {boolean} isCall */
  end(span, item, isCall) {
    const [run, all, count] = [this.#run, span.attributes, this.#run.items.length]
    const step = decoded(all["mastra.model_step.output"])?.text
    if (step) run.add("message", "assistant", text(step))
    if (isCall) {
      const messages = this.#messages(span)[1].map((message) => ({ ...usual(message), usage_metadata: undefined }))
      const first = this.#firstWith(messages, span)
      for (const message of first === span ? messages : []) addMessage(run, message)
      for (const added of run.items.slice(count)) this.#dropIfEarly(added)
      const input = all["gen_ai.usage.input_tokens"] ?? all["gen_ai.usage.prompt_tokens"] ?? all["llm.token_count.prompt"]
      const output = all["gen_ai.usage.output_tokens"] ?? all["gen_ai.usage.completion_tokens"] ?? all["llm.token_count.completion"]
      const usage = { input, output, cost: all["llm.cost.total"] ?? all["operation.cost"] ?? all.cost_usd }
      run.use(
        first.id,
        (input ?? output) === undefined ? undefined : usage,
        all["gen_ai.response.model"] ?? all["gen_ai.request.model"] ?? all["llm.model_name"],
        item,
      )
    }
    for (const added of run.items.slice(count)) this.#seen.add(`${added.title} ${textOf(added)}`)
  }

  /** @param {Item} added */
  #dropIfEarly(added) {
    const { items } = this.#run
    // Their ids can differ. A call that is dropped wrongly comes back with the span of its tool.
    const early = added.kind === "tool" && [...this.#early].find(({ title }) => title === added.title)
    if (!early) return
    this.#early.delete(early)
    this.#run.result(added.id ?? "", [], false, added.title)
    items.splice(items.lastIndexOf(added), 1)
  }

  /** Two libraries can report one call, each with a span around it. Returns the inner one. @param {Json[]} answer @param {Span} span */
  #firstWith(answer, span) {
    const own = new Run()
    for (const message of answer) addMessage(own, message)
    const key = own.items.map((item) => item.title + (item.input ?? textOf(item)).replace(/\s/g, "")).join()
    const inner = this.#answers.get(key)
    if (key && inner && inner.name !== span.name && inner.start >= span.start) return inner
    this.#answers.set(key, span)
    return span
  }

  /** What follows the last answer is new. Earlier messages that are not shown are those of another run. @param {Json[]} messages */
  #addInput(messages) {
    const run = this.#run
    const firstNew = messages.findLastIndex((message) => roleOf(message ?? {}) === "assistant") + 1
    /** @type {Item | undefined} */
    let earlier
    for (const [index, message] of messages.entries()) {
      const own = new Run()
      addMessage(own, message)
      for (const item of own.items) {
        const [content, { title, parts }] = [textOf(item), item]
        if (item.kind === "tool") continue
        const [isUnseen, isSystem] = [this.#isNew(`${title} ${content}`), title === "system"]
        if (isSystem ? isUnseen : index >= firstNew && this.#isNew(`${index} ${content}`)) run.add(item.kind, title, parts)
        else if (isUnseen && !content.startsWith("[tool"))
          (earlier ??= run.add("note", "earlier messages")).parts.push(...partsOf(`${title}: ${content}`))
      }
      // A tool without a span has its result only here.
      const id = message?.tool_call_id ?? list(message?.parts ?? message?.content).find((part) => part?.type === "tool_call_response")?.id
      const [result] = own.items
      if (index >= firstNew && result?.hasResult && run.waiting(text(id) || "-")) run.result(text(id), result.parts, !!result.isFailed)
    }
  }

  /** @param {string} key */
  #isNew(key) {
    return this.#seen.size < this.#seen.add(key).size
  }
}
