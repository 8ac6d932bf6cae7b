// The right pane: the span or event at the playhead, the state after it, and what it changed.

import { isStop } from "../api/stream.js"
import { ApiError, hasStatus } from "../api/server.js"
import { highlight, reveal } from "../conversation/highlight.js"
import { SpanView } from "../conversation/span.js"
import { difference } from "../lib/diff.js"
import { count, dateTime, oneLine, patternOf, size } from "../lib/format.js"
import { isContainer, isJson, pick, pointer } from "../lib/json.js"
import { bytesAt } from "../lib/offsets.js"
import { Latest, detach } from "../lib/tasks.js"
import { changeList } from "../ui/changes.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { button, emptyState, failure, iconButton, input, loading, note, shortValue, submitButton, switcher } from "../ui/parts.js"
import { ValueView, download } from "../ui/values.js"
import { findChange } from "./bisect.js"
import { meaningOf } from "./meaning.js"
import { States } from "./states.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {import("../api/stream.js").State} State
 * @typedef {import("../ui/dom.js").Child} Child
 * @typedef {keyof typeof TRACE_TABS} Tab
 * @typedef {{ path: string[], at: string, found?: import("./bisect.js").Found, error?: unknown }} Question
 */

const TABS = { event: "Event", state: "State", change: "Change" }
const TRACE_TABS = { span: "Span", ...TABS }
/** In a narrower window the inspector is below the events, and begins closed. Also in `stream.css`. */
const BESIDE_PX = 860
const SHORT_VALUE_MAX = 60
const FORMS = { tree: "Tree", raw: "Raw", hex: "Hex" }

/** A state as JSON, for comparisons. @param {State} state */
export const comparable = ({ kind, text, bytes }) =>
  kind === "json"
    ? text
    : JSON.stringify(
        kind === "text" ? text : `${count(bytes.length, "byte")}, checksum ${bytes.reduce((sum, byte) => (sum * 31 + byte) >>> 0, 0)}`,
      )

export class Inspector {
  #head = div("pane-head")
  #body = h("div", { class: "inspector-body", tabindex: 0, role: "region", "aria-label": "Details" })
  element = h("section", { class: "pane inspector", "aria-label": "Inspector" }, this.#head, this.#body)
  /** What the user or the link has chosen. @type {Tab | undefined} */
  #chosenTab
  /** @type {boolean | undefined} */
  #chosenOpen
  #isWide = innerWidth >= BESIDE_PX
  /** Whether the screen shows a trace as a conversation or a timeline. */
  isBesideSpans = false
  /** Whether the view says itself what each event means, as a document and a workflow do. */
  isBesideExplanation = false
  /** Whether the link leads to the hit of a search, which may be in an attribute. */
  #hasMarks
  #spans
  /** @type {keyof typeof FORMS} */
  #form = "tree"
  /**
   * The stored bytes of one event, once they were asked for.
   * @type {{ entry: Entry, bytes?: Uint8Array } | undefined}
   */
  #stored
  /** The question "When did this change?", and its answer. @type {Question | undefined} */
  #question
  /** What the body shows, so that a large value is not drawn again without need. @type {unknown[]} */
  #drawn = []
  #player
  #filterBy
  #redraw
  #states
  #searches
  #views

  /**
   * @param {import("./player.js").Player} player
   * @param {URLSearchParams} query
   * @param {(path: string[], value: string) => void} filterBy
   * @param {() => void} redraw
   * @param {AbortSignal} signal
   */
  constructor(player, query, filterBy, redraw, signal) {
    const tab = query.get("tab")
    this.#chosenTab = /** @type {Tab[]} */ (Object.keys(TRACE_TABS)).find((name) => name === tab)
    this.#chosenOpen = tab ? tab !== "none" : undefined
    this.#hasMarks = query.has("mark")
    this.#player = player
    this.#filterBy = filterBy
    this.#redraw = () => {
      this.#drawn = []
      redraw()
    }
    this.#states = new States(player, query.get("fold") ?? undefined, this.#redraw, signal)
    this.#spans = new SpanView(patternOf([...player.filter.contains, ...query.getAll("mark")]), this.#redraw)
    this.#searches = new Latest(signal)
    player.stream.server.addEventListener("status", this.#redraw, { signal })
    this.#views = { event: new ValueView(this.#redraw), state: new ValueView(this.#redraw) }
  }

  /** Beside spans, it waits until the user chooses one. @returns {Tab | "none"} */
  get #usual() {
    if (!this.#isWide || this.isBesideExplanation) return "none"
    if (!this.isBesideSpans) return "event"
    return this.#hasMarks ? "span" : "none"
  }

  /** @returns {Tab} */
  get #tab() {
    if (!this.#chosenTab) return this.isBesideSpans ? "span" : "event"
    return this.#chosenTab === "span" && !this.#player.isTrace ? "event" : this.#chosenTab
  }

  get isOpen() {
    return this.#chosenOpen ?? this.#usual !== "none"
  }

  /** What the URL keeps. */
  get query() {
    const tab = this.isOpen ? this.#tab : "none"
    return { tab: tab === this.#usual ? undefined : tab, fold: this.#states.preview }
  }

  /** @param {Tab} tab */
  show(tab) {
    this.#chosenTab = tab
    this.#chosenOpen = true
    this.#redraw()
  }

  toggle() {
    this.#chosenOpen = !this.isOpen
    this.#redraw()
  }

  draw() {
    this.element.hidden = !this.isOpen
    if (!this.isOpen) return
    const { entry, position, isTrace } = this.#player
    const tab = this.#tab
    const item = tab === "span" ? this.#player.span : undefined
    if (tab === "state" || tab === "change") this.#states.update()
    const wanted = [tab, entry, position, item, isTrace]
    if (wanted.every((part, index) => part === this.#drawn[index])) return
    this.#drawn = wanted
    this.element.classList.toggle("of-span", tab === "span")
    const tabs = /** @type {Record<Tab, string>} */ (isTrace ? TRACE_TABS : TABS)
    /** @param {keyof typeof FORMS} form */
    const chooseForm = (form) => {
      this.#form = form
      this.#redraw()
    }
    render(
      this.#head,
      switcher("Details", tabs, tab, (chosen) => this.show(chosen), "tabs"),
      span("grow"),
      tab === "span" && this.#spans.rawButton(),
      (tab === "event" || tab === "state") && switcher("Form", FORMS, this.#form, chooseForm),
      iconButton("close", "Close the inspector", () => this.toggle()),
    )
    if (tab === "span") this.#drawSpan(item)
    else render(this.#body, tab === "event" ? this.#event(entry) : this.#state())
  }

  /** @param {import("../run/model.js").Item | undefined} item */
  #drawSpan(item) {
    const isAnother = item?.key !== this.#spans.key
    if (isAnother) this.#body.replaceChildren()
    render(this.#body, this.#player.reader.run ? this.#spans.build(item) : loading())
    const [found] = highlight(this.#body, this.#spans.pattern, "found-in-span")
    if (!isAnother) return
    this.#body.scrollTop = 0
    reveal(this.#body, found)
    // In a narrow window, the inspector is below the conversation.
    if (this.#player.hasChosen) this.element.scrollIntoView({ block: "nearest" })
  }

  /** @param {Entry | undefined} entry @returns {Child} */
  #event(entry) {
    if (!entry) return note("There is no event at the playhead.")
    const view = this.#views.event
    const json =
      entry.kind === "json"
        ? entry.text
        : entry.kind === "text" && isContainer(entry.text) && isJson(entry.text)
          ? entry.text.trim()
          : undefined
    const action = entry.kind === "json" ? { title: "Show only events with this value", run: this.#filterBy } : undefined
    const save = () => this.#withBytes(entry, (bytes) => download([bytes], `event-${bytesAt(entry.offset)}`))
    const facts = [dateTime(entry.time), size(bytesAt(entry.next) - bytesAt(entry.offset) - Number(entry.kind === "json"))].map((fact) =>
      span("", fact),
    )
    const content =
      this.#form === "hex" || entry.kind === "binary"
        ? this.#hex(entry)
        : this.#form === "tree" && json
          ? view.tree(json, action)
          : view.text(entry.text)
    return [
      div("line meta", facts, span("grow"), button("Save", save, { class: "button small" })),
      content,
      div("offset", `offset ${entry.offset}`),
    ]
  }

  /** @param {Entry} entry */
  #hex(entry) {
    if (this.#stored?.entry !== entry) {
      /** @type {{ entry: Entry, bytes?: Uint8Array }} */
      const stored = (this.#stored = { entry })
      this.#withBytes(entry, (bytes) => {
        stored.bytes = bytes
        this.#redraw()
      })
    }
    return this.#stored.bytes ? this.#views.event.hex(this.#stored.bytes) : loading()
  }

  /** @param {Entry} entry @param {(bytes: Uint8Array<ArrayBuffer>) => void} use */
  #withBytes(entry, use) {
    detach(this.#player.stream.bytesOf(entry, this.#searches.parent).then(use), (error) => this.#player.tell(error))
  }

  /** @returns {Child} */
  #state() {
    const { result, preview, isStale } = this.#states
    if (!result) return loading(this.#player.stream.server.tokenProblem ? "The state needs a token." : "Computing the state…")
    const { before, after, error } = result
    if (error instanceof ApiError && error.code === "state_not_found") return this.#withoutFold()
    const fold = this.#foldLine(after)
    if (!after) return [fold, failure(error)]
    const offer = !after.version && this.#player.reader.run?.format === "ag-ui"
    if (offer) fold.append(button("With shared state", () => this.#states.choose("ag-ui"), { class: "button small" }))
    const hasStopped = isStop(after.problem) && after.at < result.position
    const problem = hasStopped ? this.#stop(after) : after.problem && failure(`The fold reports: ${after.problem}`)
    const view = this.#views.state
    let content
    if (this.#tab === "change") {
      if (hasStopped) return [fold, problem]
      content = before
        ? changeList(comparable(before), comparable(after), "This event did not change the state.")
        : note("There is no earlier state to compare with.")
    } else if (this.#form === "hex" || after.kind === "binary") content = view.hex(after.bytes)
    else if (this.#form === "raw" || after.kind === "text") content = view.text(after.text)
    else {
      const changed = difference(before?.text ?? after.text, after.text).changes.map(({ path }) => path)
      content = [
        view.tree(after.text, { title: "When did this change?", run: (path) => this.#ask(path, after.at, preview) }, changed),
        note("Click a value to find the event that set it."),
      ]
    }
    return [fold, div("findings", problem, this.#answer()), h("div", { "aria-busy": isStale }, content)]
  }

  /** @param {State} state Ends before the playhead. */
  #stop({ at, problem }) {
    if (at === this.#player.entry?.offset) return failure(`The fold stops at this event, so the state is the one before it: ${problem}`)
    const show = button("Go there", () => this.#player.seekAfter(at), { class: "button small" })
    return failure(`The fold stopped at an earlier event, and the state is the one before that: ${problem}`, show)
  }

  /** @param {State | undefined} state */
  #foldLine(state) {
    const { preview } = this.#states
    const name = preview ? "Preview" : state && (state.version ? `Fold ${state.fold}` : state.fold)
    return div(
      "line meta",
      span("", name),
      !!(preview ?? state?.version) && h("code", {}, oneLine(preview ?? state?.version ?? "", 40)),
      !!state?.skipped && span("", `${count(state.skipped, "event")} skipped`),
      span("grow"),
      preview && button("End preview", () => this.#states.choose(undefined), { class: "button small" }),
    )
  }

  #withoutFold() {
    const entry = this.#player.entry
    const typeKey = entry && meaningOf(entry).typeKey
    const examples = ["merge", "latest", typeKey ? `count by /${typeKey}` : "count"]
    const onsubmit = onSubmit((value) => this.#states.choose(value("fold").trim() || undefined))
    return emptyState(
      "This stream has no fold",
      note("A fold computes a state from the events. Preview a built-in one; nothing is stored."),
      div(
        "line",
        examples.map((text) => button(h("code", {}, text), () => this.#states.choose(text))),
      ),
      h(
        "form",
        { class: "line", onsubmit },
        input({ name: "fold", "aria-label": "Built-in fold", placeholder: "sum /amount by /customer" }),
        submitButton("Preview"),
      ),
    )
  }

  /** @param {string[]} path @param {string} at @param {string | undefined} preview */
  #ask(path, at, preview) {
    const { stream, log } = this.#player
    const signal = this.#searches.begin()
    /** @type {Question} */
    const question = (this.#question = { path, at: this.#player.position ?? at })
    /** @type {import("./bisect.js").History} */
    const history = {
      start: log.info?.start ?? at,
      valueAt: async (offset) => pick((await this.#player.state(offset, preview, signal)).text, path),
      entriesBefore: async (before, last) => (await stream.backwards(before, last, signal)).entries,
      boundaryAfter: (position) => stream.boundaryAfter(position, signal),
    }
    const search = async () => {
      question.found = await findChange(history, at)
      if (question.found.entry) this.#player.select(question.found.entry)
    }
    detach(
      search().finally(this.#redraw),
      (error) => (question.error = hasStatus(error, 410) ? "The stream was trimmed during the search." : error),
    )
    this.#redraw()
  }

  #answer() {
    if (!this.#question) return undefined
    const { path, at, found, error } = this.#question
    const dismiss = iconButton("close", "Dismiss", () => {
      this.#searches.cancel()
      this.#question = undefined
      this.#redraw()
    })
    const name = h("code", {}, oneLine(pointer(path), 100) || "The state")
    if (error) return failure(error, dismiss)
    if (!found)
      return h("div", { class: "callout", role: "status" }, span("spinner"), span("grow", "Looking for the change of ", name), dismiss)
    const { entry, before, after = "", isLatest } = found
    if ((entry?.next ?? at) !== this.#player.position && (entry || this.#player.at !== undefined)) return undefined
    const origin =
      bytesAt(this.#player.log.info?.start ?? at) > 0
        ? " was set before the first event that a trim has left."
        : " had this value when the stream began."
    const by = entry && h("strong", {}, oneLine(meaningOf(entry).type, 40) || "This event")
    const text = by ? describeChange(by, name, before, after) : [name, origin]
    const caveat = !isLatest && span("muted", " Found by bisecting: a change that was undone later can be missed.")
    return h("div", { class: "callout found", role: "status" }, span("grow", text, caveat), dismiss)
  }
}

/** @param {Element} by @param {Element} name @param {string | undefined} before @param {string} after */
function describeChange(by, name, before, after) {
  if (before === undefined) return [by, " set ", name, " to ", shortValue(after, SHORT_VALUE_MAX)]

  // The beginnings of two long values are often the same.
  const isLong = Math.max(before.length, after.length) > SHORT_VALUE_MAX
  if (isLong) return [by, " changed ", name, changeList(before, after, "")]

  return [by, " changed ", name, " from ", shortValue(before, SHORT_VALUE_MAX), " to ", shortValue(after, SHORT_VALUE_MAX)]
}
