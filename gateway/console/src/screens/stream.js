// The screen of one stream: its header, and the bar, the events and the inspector around one playhead.

import { filterQuery, Stream, streamAt } from "../api/stream.js"
import { conversationView } from "../conversation/view.js"
import { oneLine, size } from "../lib/format.js"
import { condition, isContainer, pick, plain } from "../lib/json.js"
import { bytesAt } from "../lib/offsets.js"
import { Latest, poll } from "../lib/tasks.js"
import { timelineBar } from "../stream/bar.js"
import { askToDelete } from "../stream/delete.js"
import { isSourceGone } from "../stream/divergence.js"
import { askToFork } from "../stream/fork.js"
import { Inspector } from "../stream/inspector.js"
import { eventList } from "../stream/list.js"
import { Player } from "../stream/player.js"
import { div, h, onSubmit, render, span, takesKeys, throttle } from "../ui/dom.js"
import { filterOf, go, link, streamLink, withTyped } from "../ui/links.js"
import {
  attributeChips,
  badge,
  button,
  emptyState,
  failure,
  icon,
  iconButton,
  loading,
  note,
  searchBox,
  switcher,
  userText,
} from "../ui/parts.js"
import { filterChips } from "../ui/values.js"

/** @typedef {import("../api/stream.js").Filter} Filter */

const DETAILS_EVERY_MS = 3000
/** Browsers limit how often the URL may be replaced. */
const URL_EVERY_MS = 150
const DRAW_EVERY_MS = { following: 80, paused: 16 }
const CONDITION_LENGTH_MAX = 1024

/** @param {import("../ui/links.js").Context} context @returns {import("../ui/links.js").Screen} */
export function streamScreen({ server, route, signal, may }) {
  const { bucket, name, query } = route
  const stream = new Stream(server, bucket, name)
  const filter = filterOf(query)
  const player = new Player(stream, filter, signal)
  const { log } = player
  /** @type {"events" | "conversation"} */
  let view = query.get("view") === "conversation" ? "conversation" : "events"
  /** @type {{ attributes: string, snapshots: string[], isSourceGone: boolean }} */
  const details = { attributes: "{}", snapshots: [], isSourceGone: false }
  const forking = new Latest(signal)
  let shownLink = location.hash

  /** @param {Filter} wanted */
  const linkWith = (wanted) =>
    streamLink(stream, { at: player.at, ...wanted, view: view === "events" ? undefined : view, ...inspector.query })
  /** @param {string[]} path @param {string} value */
  const filterBy = (path, value) => {
    const where = isContainer(value) ? condition(path, "").slice(0, -1) : condition(path, value)
    if (where.length > CONDITION_LENGTH_MAX) player.tell("This value is too long for a filter.")
    else if (where) go(linkWith(withTyped(filter, where)))
  }
  const redraw = throttle(draw, () => (player.at === undefined ? DRAW_EVERY_MS.following : DRAW_EVERY_MS.paused), signal)
  const keepInUrl = throttle(
    () => {
      // Another link may have been opened a moment ago.
      if (location.hash !== shownLink || linkWith(filter) === shownLink) return
      history.replaceState(null, "", linkWith(filter))
      shownLink = location.hash
    },
    () => URL_EVERY_MS,
    signal,
  )
  const inspector = new Inspector(player, query, filterBy, redraw, signal)
  const views = { events: eventList(player, filterBy, redraw), conversation: conversationView(player, redraw) }
  const bar = timelineBar(player, () => details.snapshots)
  const [head, notices, tools, absent] = [
    div("stream-head"),
    h("div", { class: "notices", role: "status" }),
    div("pane-head"),
    div("absent"),
  ]
  const left = h("section", { class: "pane", "aria-label": "Events" }, tools, views.events.element, views.conversation.element)
  const body = div("stream-body", bar.element, div("panes", left, inspector.element))
  const canFork = () => log.status === "ready" && may("create")
  const fork = () => {
    if (!canFork()) return
    player.pause()
    askToFork(player, inspector.query.fold, forking.begin())
  }
  /** @param {typeof view} wanted */
  const showView = (wanted) => {
    view = wanted
    views[view].reveal()
    redraw()
  }

  function drawHead() {
    const { info, status } = log
    const segments = name.split("/")
    const folders = segments.slice(0, -1).flatMap((segment, index) => {
      return [
        h("a", { href: link(bucket, "", { prefix: `${segments.slice(0, index + 1).join("/")}/` }) }, userText(segment)),
        span("slash", "/"),
      ]
    })
    const title = pick(details.attributes, ["title"])
    const source = info?.source === undefined ? undefined : streamAt(server, info.source)
    const facts = status === "ready" &&
      info && [
        info.isClosed ? badge("plain", "closed") : badge("live", "open"),
        span("", size(bytesAt(info.tail) - bytesAt(info.start))),
        span("", oneLine(info.type, 60)),
        bytesAt(info.start) > 0 && badge("warn", "trimmed"),
        source &&
          span(
            "",
            "fork of ",
            details.isSourceGone
              ? [userText(source.name), ", which was deleted"]
              : h("a", { href: streamLink(source, { at: info.forkOffset }) }, userText(source.name)),
          ),
        attributeChips(details.attributes, (key, value) => link(bucket, "", { attribute: condition([key], value) }), 5),
      ]
    const sides =
      source && !details.isSourceGone
        ? { left: source.path, right: stream.path }
        : { left: stream.path, leftAt: player.at, right: stream.path }
    render(
      head,
      div(
        "grow",
        div(
          "line",
          h("h1", {}, folders, userText(segments.at(-1) ?? "")),
          title && h("bdi", { class: "subtitle" }, oneLine(plain(title), 120)),
        ),
        div("line meta", facts),
      ),
      status === "ready" &&
        h("a", { class: "button", href: link(bucket, "compare", { ...sides, fold: inspector.query.fold }) }, icon("compare"), "Compare"),
      canFork() && button([icon("fork"), "Fork here"], fork, { class: "button primary" }),
      status === "ready" &&
        may("delete", name) &&
        iconButton("trash", "Delete the stream", () => askToDelete(stream, info?.createdAt, signal)),
    )
  }

  function drawTools() {
    const onsubmit = onSubmit((value) => go(linkWith(withTyped(filter, value("filter").trim(), stream.isJson))))
    render(
      tools,
      switcher("View", { events: "Events", conversation: "Conversation" }, view, showView),
      h(
        "form",
        { class: "grow", onsubmit },
        searchBox(stream.isJson ? "Filter: text, or /type=value" : "Filter: text", { name: "filter" }),
      ),
      button([icon("alert"), "Next error"], () => player.nextError(), { class: "button quiet" }),
      div("chips filters", filterChips(filter, linkWith)),
    )
  }

  function draw() {
    const { status, error } = log
    drawHead()
    const notice = player.notice instanceof Error ? failure(player.notice) : !!player.notice && div("callout", String(player.notice))
    render(notices, notice, !!error && failure(error), !!error && status !== "ready" && div("chips", filterChips(filter, linkWith)))
    body.hidden = status !== "ready"
    absent.hidden = !body.hidden
    const waiting = note("This page shows it as soon as a stream of this name exists.")
    if (status === "deleted") render(absent, emptyState("This stream was deleted", waiting))
    else if (status === "missing")
      render(absent, emptyState("There is no such stream", server.hasToken && note("Or the token does not permit it."), waiting))
    else render(absent, !error && loading())
    if (body.hidden) return
    drawTools()
    bar.draw()
    views.events.element.hidden = view !== "events"
    views.conversation.element.hidden = view !== "conversation"
    views[view].draw()
    inspector.draw()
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
    End: () => player.follow(),
    " ": () => (player.isPlaying || (player.at === undefined && !log.info?.isClosed) ? player.pause() : player.play()),
    1: () => inspector.show("event"),
    2: () => inspector.show("state"),
    3: () => inspector.show("change"),
    c: () => showView(view === "events" ? "conversation" : "events"),
    e: () => player.nextError(),
    f: fork,
  }
  /** @param {KeyboardEvent} event */
  const onKey = (event) => {
    const { target, key } = event
    if (!(target instanceof Element) || event.ctrlKey || event.metaKey || event.altKey || log.status !== "ready") return
    if (takesKeys(target) || (key === " " && target.closest("button"))) return
    // These keys scroll a long value.
    if (target.closest(".inspector-body") && /Up|Down/.test(key)) return
    const action = keys[key.length === 1 ? key.toLowerCase() : key]
    if (!action) return
    event.preventDefault()
    action()
  }

  const readDetails = async () => {
    if (log.status !== "ready") return
    details.attributes = await stream.attributes(signal)
    details.snapshots = log.info?.snapshotOffset ? await stream.snapshots(signal) : []
    details.isSourceGone = !!log.info && (await isSourceGone(server, log.info, signal))
    redraw()
  }
  // The log reports what is wrong with the stream.
  const watchDetails = () => {
    if (log.status !== "ready") return
    log.removeEventListener("change", watchDetails)
    poll(DETAILS_EVERY_MS, signal, readDetails, () => undefined)
  }
  document.addEventListener("keydown", onKey, { signal })
  addEventListener("resize", redraw, { signal })
  log.addEventListener("change", watchDetails)
  log.addEventListener("replaced", () => forking.cancel())
  player.addEventListener("change", redraw)
  player.addEventListener("moved", () => views[view].reveal())
  player.start(query.get("at") ?? undefined)
  draw()

  const requests = () => [
    {
      path: stream.path,
      query: { format: "records", last: 20, before: player.at, live: player.at ? undefined : "sse", ...filterQuery(filter) },
    },
    stream.stateRequest(player.at, inspector.query.fold),
  ]
  return { element: div("stream", head, notices, absent, body), title: oneLine(name, 80), requests }
}
