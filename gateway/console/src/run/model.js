// The model of an agent's run, and how formats add to it. Every view and every total reads this model, so they cannot disagree. Pure.

/**
 * @typedef {any} Json A result of `parse`.
 * @typedef {{ offset: string, next: string, time: number | undefined }} Place
 * @typedef {{ kind: "text" | "image" | "json", text: string }} Part The text of an image is its URL.
 * @typedef {(string | number)[]} Path
 * @typedef {{ input: number, output: number, cost: number }} Usage
 * @typedef {(run: Run, event: Json) => boolean} Format Adds an event, and returns whether it knew it.
 * @typedef {{ name: string, description: string, parameters: string }} ToolDefinition
 * @typedef {{ text: string, source: string, score?: number }} RetrievedDocument
 *
 * @typedef {object} Exchange What one span got and gave.
 * @property {Item[]} input With the whole history.
 * @property {Item[]} output
 * @property {ToolDefinition[]} tools Those that were offered to the model.
 * @property {RetrievedDocument[]} documents
 * @property {Json} rest The attributes and events that the other members do not show.
 *
 * @typedef {object} Item
 * @property {string} key The same when the run is read again.
 * @property {"message" | "reasoning" | "tool" | "error" | "note" | "span"} kind
 * @property {string} title The role of a message, or a name.
 * @property {Part[]} parts Its content, or the result of a tool.
 * @property {string} offset Before its first event.
 * @property {string} first After its first event.
 * @property {string} last After its last event.
 * @property {number | undefined} startedAt By the events' own times, if they have any.
 * @property {number | undefined} endedAt
 * @property {Item | undefined} parent
 * @property {string} [id]
 * @property {string} [input] The arguments of a tool. A result without a call has none.
 * @property {boolean} [hasResult]
 * @property {boolean} [isFailed]
 * @property {boolean} [hasRecordedFailure] Whether the stream has the error and the end of this attempt.
 * @property {boolean} [isCancelled] It was stopped from outside: by a timeout, or by the failure of another call.
 * @property {boolean} [isDeferred] A call that has left its result to a later run.
 * @property {boolean} [isHistory] A question or a call from before its trace, which has resumed a run.
 * @property {Item} [lastInput] Of a span: the last item that its input adds to the conversation.
 * @property {boolean} [isOpen] More of it is expected.
 * @property {boolean} [isCut] Its first events are missing.
 * @property {"agent" | "subagent" | "model" | "retriever" | "step" | "wait" | "tool" | "other"} [role] Of a span. A "tool" shows a call
 *   that has no item of its own.
 * @property {number} [attempt] Of a workflow's step: which attempt it is, from 1.
 * @property {number | undefined} [cause] In a workflow: the bytes before the event that its handler works on.
 * @property {"done" | "failed" | "cancelled"} [outcome] Of an attempt, once that is known.
 * @property {string} [gist] Its content on one line, where its beginning would say less.
 * @property {Json} [details] Of a span.
 * @property {() => Exchange} [exchange] Of a span, and of the call that it stands for. Each use computes it.
 * @property {boolean} [lacksContent] Whether it is a call of a model whose messages were not recorded.
 * @property {Item} [same] The call that a span stands for.
 * @property {Usage} [usage]
 * @property {string} [model]
 * @property {string} [link] The stream of a sub-agent, below this one.
 * @property {string} [removedAt] After the event that took it out of the conversation.
 * @property {{ message: Path, text: Path } | ((text: string) => Json[])} [edit] Where its text is, or the events for another text.
 * @property {Json} [closing] The event that ends the turn after it.
 */

export class Run {
  /** @type {Item[]} */
  items = []
  /** The most specific format of its events. */
  format = ""
  /** Whether anything in it is a message, a call or a span. */
  isAgent = false
  /** Whether it has records of `event.step`, which a worker of a subscription writes. */
  isWorkflow = false
  /** The attempt of a workflow's step that writes the present output. @type {Item | undefined} */
  attempt
  /** What follows the last event of a workflow, by the reports of the server. @type {Item[]} */
  outlook = []
  /** Changes with each event. */
  version = 0
  /** The ids of messages, which some formats store twice: as deltas, and whole. @type {Set<string>} */
  ids = new Set()
  /** What new items get. @type {Item | undefined} */
  parent
  /** @type {Json} */
  closing
  /** @type {Place} */
  place = { offset: "", next: "", time: undefined }
  /** By the id of a call of a model. @type {Map<unknown, Usage>} */
  usages = new Map()
  model = ""
  #scope = ""
  #serial = 0
  /** @type {Map<string, Item>} */
  #byId = new Map()
  /** The calls without a result, oldest first. @type {Map<string, Item[]>} */
  #calls = new Map()
  /** @type {Set<Item>} */
  #open = new Set()
  /** @type {Map<Function, unknown>} */
  #memories = new Map()

  /** Begins an event. @param {Place} place */
  enter(place, scope = place.next) {
    this.place = place
    this.#scope = scope
    this.#serial = 0
    this.version += 1
  }

  /**
   * What a format remembers between events.
   * @template T
   * @param {() => T} make
   * @returns {T}
   */
  memory(make) {
    if (!this.#memories.has(make)) this.#memories.set(make, make())
    return /** @type {T} */ (this.#memories.get(make))
  }

  /** @param {Item["kind"]} kind @param {string} title @param {string | Part[]} content */
  add(kind, title, content = []) {
    const { offset, next, time } = this.place
    /** @type {Item} */
    const item = {
      key: `${this.#scope}/${this.#serial++}`,
      kind,
      title,
      parts: typeof content === "string" ? [{ kind: "text", text: content }] : content,
      offset,
      first: next,
      last: next,
      startedAt: time,
      endedAt: time,
      parent: this.parent,
      isFailed: kind === "error",
      isOpen: false,
      closing: this.closing,
    }
    this.isAgent ||= kind !== "note" && kind !== "error"
    this.items.push(item)
    return item
  }

  /**
   * Begins an item that later events name by an id. Formats use ids again.
   * @param {Item["kind"]} kind @param {string} id @param {string} title
   */
  begin(kind, id, title) {
    const item = Object.assign(this.add(kind, title), { id, isOpen: true })
    this.#byId.set(kind + id, item)
    this.#open.add(item)
    return item
  }

  /** @param {Item["kind"]} kind @param {string} id */
  find(kind, id) {
    return this.#byId.get(kind + id)
  }

  /** Notes that the current event belongs to an item. @param {Item} item */
  touch(item) {
    item.last = this.place.next
    item.endedAt = this.place.time
    return item
  }

  /** @param {Item | undefined} item */
  end(item) {
    if (item) this.#open.delete(Object.assign(this.touch(item), { isOpen: false }))
  }

  /** A turn has ended, so nothing more is expected. A result can still arrive. */
  endAll() {
    for (const item of this.#open) item.isOpen = false
    this.#open.clear()
  }

  /** @param {string} id @param {string} name @param {string} input */
  call(id, name, input) {
    const item = Object.assign(this.begin("tool", id, name || "tool"), { input })
    if (!this.#calls.get(id)?.push(item)) this.#calls.set(id, [item])
    return item
  }

  /** The oldest call without a result that has this id, or without an id this name. @param {string} id */
  waiting(id, name = "") {
    if (id) return this.#calls.get(id)?.[0]
    for (const item of this.#open) if (item.kind === "tool" && (!name || item.title === name)) return item
    return undefined
  }

  /** A result never replaces another one. @param {string} id @param {Part[]} parts @param {boolean} isFailed */
  result(id, parts, isFailed, name = "") {
    const item = this.waiting(id, name) ?? this.add("tool", name || "tool")
    const calls = this.#calls.get(item.id ?? "")
    if (calls?.includes(item)) calls.splice(calls.indexOf(item), 1)
    this.end(item)
    return Object.assign(item, { parts, isFailed, hasResult: true })
  }

  /**
   * Counts the tokens of a call of a model once, however often events repeat them. The input includes what was cached.
   * @param {unknown} id @param {Json} usage @param {unknown} model @param {Item} [item]
   */
  use(id, usage, model, item) {
    if (typeof model === "string" && /^[^<]/.test(model)) Object.assign(item ?? {}, { model: (this.model = model) })
    if (!usage || typeof usage !== "object") return
    /** @param {unknown[]} values */
    const sum = (...values) => values.reduce((/** @type {number} */ total, value) => total + (Number(value) || 0), 0)
    const cached = sum(usage.cache_creation_input_tokens, usage.cache_read_input_tokens, usage.cacheRead, usage.cacheWrite)
    const counted = Object.assign(this.usages.get(id) ?? {}, {
      input: sum(usage.prompt_tokens ?? usage.inputTokens ?? sum(usage.input_tokens ?? usage.input, cached)),
      output: sum(usage.completion_tokens ?? usage.outputTokens ?? usage.output_tokens ?? usage.output),
      cost: sum(usage.cost?.total ?? usage.cost),
    })
    if (item && !this.usages.has(id)) item.usage = counted
    this.usages.set(id ?? counted, counted)
  }

  /** Drops items, so that a format can add them again. @param {(item: Item) => boolean} isDropped */
  forget(isDropped) {
    this.items = this.items.filter((item) => !isDropped(item))
    for (const all of [this.#byId, this.#calls, this.#open, this.usages]) all.clear()
  }

  /** Takes the items from an index on out of the conversation. They stay visible. @param {number} index @param {string} why */
  remove(index, why) {
    for (const item of this.items.slice(index)) {
      item.removedAt ??= this.place.next
      item.isOpen = false
      this.#open.delete(item)
      // Another call can have its id.
      if (item.kind === "tool") this.#calls.delete(item.id ?? "")
    }

    this.add("note", why).removedAt = this.place.next
  }
}

/** @param {Item} item */
export const textOf = ({ parts }) => parts.map(({ kind, text }) => (kind === "image" ? "" : text)).join("\n\n")

/** The failed items. The cancelled ones count only if no other names a cause. @param {Item[]} items */
export function causesIn(items) {
  const failed = items.filter(({ isFailed }) => isFailed)
  const causes = failed.filter(({ isCancelled }) => !isCancelled)
  return new Set(causes.some(textOf) ? causes : failed)
}

/** Adds a delta. @param {Item} item @param {string} delta */
export function extend({ parts }, delta) {
  if (parts[0]) parts[0].text += delta
  else parts.push({ kind: "text", text: delta })
}

/** @param {Run} run */
export function totalsOf({ items, usages, model }) {
  const totals = { messages: 0, calls: 0, results: 0, failed: 0, errors: 0, input: 0, output: 0, cost: 0, model }
  let [start, end] = [Infinity, -Infinity]
  for (const { kind, input, hasResult, isFailed, same, startedAt, endedAt } of items) {
    totals.messages += Number(kind === "message")
    totals.calls += Number(input !== undefined)
    totals.results += Number(hasResult === true)
    if (isFailed && !same) totals[kind === "tool" ? "failed" : "errors"] += 1
    ;[start, end] = [Math.min(start, startedAt ?? start), Math.max(end, endedAt ?? end)]
  }
  for (const usage of usages.values()) for (const key of /** @type {const} */ (["input", "output", "cost"])) totals[key] += usage[key]
  return { ...totals, tokens: totals.input + totals.output, durationMs: Math.max(0, end - start) }
}

/** @param {Run} run */
export function workflowTotalsOf({ items }) {
  const totals = { steps: 0, failedAttempts: 0, waitedMs: 0 }

  for (const { attempt, role, isFailed, startedAt = 0, endedAt = 0 } of items) {
    if (attempt === 1) totals.steps += 1
    if (attempt && isFailed) totals.failedAttempts += 1
    if (role === "wait") totals.waitedMs += endedAt - startedAt
  }
  return totals
}

/** The conversation up to an offset, as a state. @param {Run} run @param {string} offset */
export function conversationAt({ items }, offset) {
  const present = items.filter(
    ({ kind, first, removedAt }) => /message|tool/.test(kind) && first <= offset && !(removedAt && removedAt <= offset),
  )
  const messages = present.map((item) => {
    const text = item.last <= offset ? textOf(item) : undefined
    if (item.kind === "message") return { role: item.title, text }
    return { tool: item.title, input: item.input, [item.isFailed ? "error" : "result"]: item.hasResult ? text : undefined }
  })
  return { messages }
}
