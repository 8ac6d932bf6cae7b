// The screen of one stream: its header, and the bar, the events and the inspector around one playhead.

import { filterQuery, Stream, streamAt } from "../api/stream.js"
import { hasMessages } from "../conversation/rows.js"
import { runView } from "../conversation/view.js"
import { DocumentLoader } from "../document/loader.js"
import { oneLine } from "../lib/format.js"
import { condition, isContainer, pick } from "../lib/json.js"
import { Latest, detach, poll, sleep } from "../lib/tasks.js"
import { timelineBar } from "../stream/bar.js"
import { askToDelete, offerUndo } from "../stream/delete.js"
import { isSourceGone } from "../stream/divergence.js"
import { elsewhere } from "../stream/elsewhere.js"
import { askToFork } from "../stream/fork.js"
import { heading, relativesOf } from "../stream/head.js"
import { Inspector } from "../stream/inspector.js"
import { eventList } from "../stream/list.js"
import { RetryPanel, TimerPanel } from "../stream/pending.js"
import { Player } from "../stream/player.js"
import { downloadStream } from "../stream/transfer.js"
import { div, h, onSubmit, render, takesKeys, throttle } from "../ui/dom.js"
import { filterOf, go, link, streamLink, withTyped } from "../ui/links.js"
import { button, emptyState, failure, hasEnded, icon, iconButton, loading, note, searchBox, switcher } from "../ui/parts.js"
import { filterChips } from "../ui/values.js"

/**
 * @typedef {import("../api/stream.js").Filter} Filter
 * @typedef {keyof typeof VIEWS | keyof typeof DOCUMENT_VIEWS} View
 */

const VIEWS = { conversation: "Conversation", timeline: "Timeline", events: "Events" }
const DOCUMENT_VIEWS = { document: "Document", events: "Events" }
const DETAILS_EVERY_MS = 3000
/** Browsers limit how often the URL may be replaced. */
const URL_EVERY_MS = 150
const DRAW_EVERY_MS = { following: 80, paused: 16 }
const CONDITION_LENGTH_MAX = 1024

/** @param {import("../ui/links.js").Context} context @returns {import("../ui/links.js").Screen} */
export function streamScreen(context) {
  const { server, route, signal, may } = context
  const { bucket, name, query } = route
  const stream = new Stream(server, bucket, name)
  const filter = filterOf(query)
  const player = new Player(stream, filter, signal)
  const { log, reader } = player
  /** @type {View | undefined} */
  let chosenView = /** @type {View[]} */ (Object.keys({ ...VIEWS, ...DOCUMENT_VIEWS })).find((name) => name === query.get("view"))
  /** The stream of an agent opens as a conversation, and a workflow or a trace without messages as a timeline. @returns {View} */
  const view = () => {
    if (player.document) return chosenView === "events" ? "events" : "document"
    if (chosenView && chosenView !== "document") return chosenView
    if (reader.run?.isWorkflow) return "timeline"
    if (reader.agent && player.isTrace && !hasMessages(reader.agent)) return "timeline"
    return (reader.run?.isAgent ?? reader.isWanted) ? "conversation" : "events"
  }
  /** @type {import("../stream/head.js").Details} */
  const details = { attributes: "{}", snapshots: [], isSourceGone: false, relatives: [] }
  let [lastStatus, relativesAt] = [log.status, ""]
  const forking = new Latest(signal)
  const offers = new Latest(signal)
  let shownLink = location.hash

  /** @param {Filter} wanted */
  const linkWith = (wanted) =>
    streamLink(stream, { at: player.at, ...wanted, view: chosenView, mark: query.getAll("mark"), ...inspector.query, ...documents.query })
  /** @param {string[]} path @param {string} value */
  const filterBy = (path, value) => {
    const where = isContainer(value) ? condition(path, "").slice(0, -1) : condition(path, value)
    if (where.length > CONDITION_LENGTH_MAX) player.tell("This value is too long for a filter.")
    else if (where) go(linkWith({ ...filter, where: [...new Set([...filter.where, where])] }))
  }
  const redraw = throttle(draw, () => (player.at === undefined ? DRAW_EVERY_MS.following : DRAW_EVERY_MS.paused), signal)
  const keepInUrl = throttle(
    () => {
      // Another link may have been opened a moment ago.
      if (location.hash !== shownLink || linkWith(filter) === shownLink) return
      history.replaceState(history.state, "", linkWith(filter))
      shownLink = location.hash
    },
    () => URL_EVERY_MS,
    signal,
  )
  const inspector = new Inspector(player, query, filterBy, redraw, signal)
  /** @param {import("../run/model.js").Item} item */
  const inspect = (item) => {
    player.selectItem(item, false)
    inspector.show("span")
  }
  const documents = new DocumentLoader(player, query, redraw, signal)
  const documentHost = div("document-host")
  const events = eventList(player, filterBy, redraw)
  const run = runView(player, query.getAll("mark"), redraw, inspect)
  const ownTime = () => (view() === "events" ? undefined : player.ownTime)
  const bar = timelineBar(player, () => details.snapshots, ownTime)
  const [head, notices, tools, absent, undo] = [
    div("stream-head"),
    h("div", { class: "notices", role: "status" }),
    div("view-tools"),
    div("absent"),
    div("notices"),
  ]
  /** Points to a stream of this name in another bucket. It fills itself, so `render` must not merge it. */
  const namesake = div("namesake")
  const timers = new TimerPanel(player)
  const retries = new RetryPanel(player)
  const chips = div("chips filters")
  const left = h("section", { class: "pane", "aria-label": "Events" }, chips, events.element, run.element, documentHost)
  const body = div("stream-body", div("stream-tools", tools, bar.element), div("panes", left, inspector.element))
  const canFork = () => log.status === "ready" && may("create")
  const fork = () => {
    if (!canFork()) return
    const signal = forking.begin()
    const ask = async () => {
      await player.findEntry(signal)
      player.pause()
      await askToFork(player, await stream.attributes(signal), inspector.query.fold, signal)
    }
    detach(ask(), (error) => player.tell(error))
  }
  const reveal = () => [events, run, player.document].forEach((one) => one?.reveal())
  /** @param {View} wanted */
  const showView = (wanted) => {
    ;[chosenView, player.mustOpen] = [wanted, true]
    reveal()
    redraw()
  }

  /** @param {Partial<Record<View, string>>} views */
  const viewSwitcher = (views) => switcher("View", /** @type {Record<View, string>} */ (views), view(), showView)

  function drawHead() {
    const info = log.status === "ready" ? log.info : undefined
    const source = info?.source === undefined || details.isSourceGone ? undefined : streamAt(server, info.source)
    const sides = source ? { left: source.path, right: stream.path } : { left: stream.path, leftAt: player.at }
    // No agent can resume a trace.
    const forkButton = player.isTrace
      ? iconButton("fork", "Fork here", fork)
      : button([icon("fork"), "Fork here"], fork, { class: "button primary" })
    const actions = info && [
      h("a", { class: "button", href: link(bucket, "compare", { ...sides, fold: inspector.query.fold }) }, icon("compare"), "Compare"),
      canFork() && forkButton,
      iconButton("download", "Download the stream", () => downloadStream(stream, info, signal)),
      may("delete", name) && iconButton("trash", "Delete the stream", () => askToDelete(context, stream, info.createdAt)),
    ]
    render(head, heading(stream, info, details, player.hasEnded), div("line stream-actions", actions))
  }

  function drawTools() {
    const opener = !inspector.isOpen && iconButton("panel", "Open the inspector", () => inspector.toggle())
    render(tools, player.document ? documentTools() : usualTools(), opener)
    render(chips, filterChips(filter, linkWith))
  }

  function usualTools() {
    const onsubmit = onSubmit((value) => go(linkWith(withTyped(filter, value("filter").trim(), stream.isJson))))
    const box = searchBox(stream.isJson ? "Filter: text, or /type=value" : "Filter: text", { name: "filter" })
    return [
      viewSwitcher(VIEWS),
      h("form", { class: "grow", onsubmit }, box),
      button([icon("alert"), "Next error"], () => player.nextError(), { class: "button quiet" }),
    ]
  }

  /** A filter would only see base64, so the box searches the history of the document. */
  function documentTools() {
    /** @param {{ target: HTMLInputElement }} event */
    const oninput = ({ target }) => {
      documents.wanted = target.value
      if (view() === "events") showView("document")
      redraw()
    }
    // The arrow keys step through the edits again.
    const onsubmit = onSubmit((_, form) => form.querySelector("input")?.blur())
    const box = searchBox("Find text, also deleted text", { name: "find", value: documents.wanted, oninput })
    const cursors = { class: "button quiet cursors", "aria-pressed": documents.showsCursors }
    return [
      viewSwitcher(DOCUMENT_VIEWS),
      h("form", { class: "grow", onsubmit }, box),
      view() === "events" && button("Show cursors", () => documents.toggleCursors(), cursors),
    ]
  }

  /** @param {View} shown */
  function drawView(shown) {
    events.element.hidden = shown !== "events"
    documentHost.hidden = shown !== "document"
    run.element.hidden = shown === "events" || shown === "document"

    if (shown === "events") return events.draw()
    if (shown !== "document") return run.draw(shown)
    if (!player.document) return

    const { element } = player.document
    if (documentHost.firstChild !== element) documentHost.replaceChildren(element)
    player.document.draw(documents.wanted, () => showView("events"))
  }

  function draw() {
    const { status, error } = log
    documents.update()
    reader.isWanted ||= !player.document && (chosenView === "conversation" || chosenView === "timeline")
    reader.update(player.at)
    drawHead()
    timers.draw()
    retries.draw()
    const notice = player.notice instanceof Error ? failure(player.notice) : !!player.notice && div("callout", String(player.notice))
    render(notices, notice, !!error && failure(error), !!error && status !== "ready" && div("chips", filterChips(filter, linkWith)))
    body.hidden = status !== "ready" || documents.isDeciding
    absent.hidden = !body.hidden
    if (status !== lastStatus) offers.cancel()
    if (status !== lastStatus && (status === "deleted" || status === "missing")) offerUndo(context, name, undo, offers.begin())
    if (status !== lastStatus && status === "missing") namesake.replaceChildren(elsewhere(context, stream))
    namesake.hidden = status !== "missing"
    ;[lastStatus, undo.hidden] = [status, !body.hidden]
    const waiting = note(
      log.isKeptByForks
        ? "Its forks keep the events that they share with it. The name stays taken until the last of them is deleted."
        : "This page shows it as soon as a stream of this name exists.",
    )
    if (status === "deleted" || (status === "missing" && log.isKeptByForks)) render(absent, emptyState("This stream was deleted", waiting))
    else if (status === "missing")
      render(absent, emptyState("There is no such stream", server.hasToken && note("Or the token does not permit it."), waiting))
    else render(absent, !error && loading())
    if (body.hidden) return
    const shown = view()
    inspector.isBesideSpans = player.isTrace && shown !== "events"
    const showsWorkflow = shown === "timeline" && reader.run?.isWorkflow === true
    inspector.isBesideExplanation = shown === "document" || showsWorkflow
    drawTools()
    bar.element.classList.toggle("wide", shown === "events")
    bar.element.classList.toggle("of-document", player.document !== undefined)
    bar.draw()
    inspector.draw()
    drawView(shown)
    keepInUrl()
  }

  /** @type {Record<string, () => void>} */
  const keys = {
    ArrowLeft: () => player.step(-1),
    ArrowUp: () => player.step(-1),
    ArrowRight: () => player.step(1),
    ArrowDown: () => player.step(1),
    PageUp: () => player.step(-20),
    PageDown: () => player.step(20),
    Home: () => player.toStart(),
    End: () => player.goToTail(),
    " ": () => (player.isPlaying || (player.at === undefined && !player.hasEnded) ? player.pause() : player.play()),
    1: () => inspector.show("event"),
    2: () => inspector.show("state"),
    3: () => inspector.show("change"),
    c: () => {
      const other = player.document ? "document" : "conversation"
      showView(view() === other ? "events" : other)
    },
    t: () => showView(player.document ? view() : "timeline"),
    i: () => inspector.toggle(),
    e: () => player.nextError(),
    f: fork,
  }
  /** @param {KeyboardEvent} event */
  const onKey = (event) => {
    const { target, key } = event
    if (!(target instanceof Element) || event.ctrlKey || event.metaKey || event.altKey || log.status !== "ready") return
    if (takesKeys(target) || (key === " " && target.closest("button"))) return
    // These keys scroll a long value.
    if (target.closest(".inspector-body, .conversation, .document-text") && /Up|Down/.test(key)) return
    const action = keys[key.length === 1 ? key.toLowerCase() : key]
    if (!action) return
    event.preventDefault()
    action()
  }

  const readDetails = async () => {
    if (log.status !== "ready") return
    details.attributes = await stream.attributes(signal)
    const status = pick(details.attributes, ["status"])
    player.isOver = hasEnded(status)
    player.hasFailed = status === '"failed"'
    player.durationMs = Number(pick(details.attributes, ["duration_ms"])) || undefined
    redraw()
    const snapshots = log.info?.snapshotOffset ? await stream.snapshots(signal) : []
    details.snapshots = snapshots.map(({ offset }) => offset)
    details.isSourceGone = !!log.info && (await isSourceGone(server, log.info, signal))
    reader.update(player.at)
    while (reader.isBusy) await sleep(20, signal)
    if (reader.agent && relativesAt !== reader.range.end) {
      details.relatives = await relativesOf(stream, details.attributes, reader.agent.format, signal)
      relativesAt = reader.range.end
    }
    redraw()
  }
  // The log reports what is wrong with the stream.
  const watchDetails = () => {
    if (log.status !== "ready") return
    log.removeEventListener("change", watchDetails)
    poll(DETAILS_EVERY_MS, signal, readDetails, () => undefined)
    timers.watch(signal)
    retries.watch(signal)
  }
  document.addEventListener("keydown", onKey, { signal })
  addEventListener("resize", redraw, { signal })
  player.stream.server.addEventListener("status", redraw, { signal })
  log.addEventListener("change", watchDetails)
  log.addEventListener("replaced", () => forking.cancel())
  player.addEventListener("change", redraw)
  player.addEventListener("moved", reveal)
  player.start(query.get("at") ?? undefined)
  draw()

  const requests = () => [
    {
      path: stream.path,
      query: { format: "records", last: 20, before: player.at, live: player.at ? undefined : "sse", ...filterQuery(log.filter) },
    },
    stream.stateRequest(player.at, inspector.query.fold),
  ]
  const element = div("stream", head, retries.element, timers.element, notices, undo, absent, namesake, body)
  return { element, title: oneLine(name, 80), requests, draw: redraw }
}
