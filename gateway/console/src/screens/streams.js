// The streams of a bucket by their latest append, their folders, and a search in their events.

import { isFiltering } from "../api/stream.js"
import { listRequest, listStreams, searchRequest, searchStreams } from "../api/bucket.js"
import { count, dateTime, duration, oneLine, size } from "../lib/format.js"
import { condition, pick, plain } from "../lib/json.js"
import { detach, poll } from "../lib/tasks.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { filterOf, go, link, streamLink, withTyped } from "../ui/links.js"
import {
  attributeChips,
  badge,
  button,
  codeBlock,
  emptyState,
  failure,
  icon,
  input,
  loading,
  note,
  searchBox,
  table,
  userText,
} from "../ui/parts.js"
import { entrySummary, filterChips } from "../ui/values.js"

/**
 * @typedef {import("../ui/links.js").Context} Context
 * @typedef {import("../api/server.js").Query} Query
 */

const PAGE = 50
const FOLDERS_MAX = 24
const LIST_EVERY_MS = 2000
/** An open stream without an append for this time is called silent. */
const ACTIVE_MS = 10_000
const MATCHES_OF_STREAM_MAX = 5

/** @param {Context} context @returns {import("../ui/links.js").Screen} */
export function streamsScreen(context) {
  const { bucket, query } = context.route
  const [prefix, filter, attribute] = [query.get("prefix") ?? "", filterOf(query), query.getAll("attribute")]
  const isSearch = isFiltering(filter)
  /** @param {Query} changes */
  const linkWith = (changes) => link(bucket, "", { prefix, attribute, ...filter, ...changes })
  const after = query.get("after") ?? undefined
  const request = isSearch
    ? withQuery(searchRequest(bucket, prefix, filter), { last: MATCHES_OF_STREAM_MAX, limit: PAGE, after })
    : listRequest(bucket, { order: "recent", prefix: prefix || undefined, where: attribute, limit: PAGE, after })

  const segments = prefix.split("/").slice(0, -1)
  const crumbs = segments.flatMap((segment, index) => [
    span("slash", "/"),
    h("a", { href: linkWith({ prefix: `${segments.slice(0, index + 1).join("/")}/` }) }, userText(segment)),
  ])
  const byName = onSubmit((value) => go(linkWith({ prefix: value("prefix") })))
  const byContent = onSubmit((value) => go(linkWith({ ...withTyped(filter, value("search").trim()), attribute: [] })))
  const chips = [
    ...filterChips(filter, linkWith),
    ...filterChips({ where: attribute, contains: [] }, ({ where }) => linkWith({ attribute: where })),
  ]
  const content = div("stack", loading())
  const element = div(
    "page",
    div(
      "page-head",
      h("h1", { class: "grow" }, h("a", { href: link(bucket) }, "Streams"), crumbs),
      h(
        "form",
        { onsubmit: byName },
        input({ name: "prefix", value: prefix, "aria-label": "Names begin with", placeholder: "Names begin with…" }),
      ),
      h("form", { class: "wide", onsubmit: byContent }, searchBox("Search all events: text, or /type=value", { name: "search" })),
    ),
    chips.length > 0 && div("chips", chips),
    content,
  )
  /** @param {unknown} error */
  const report = (error) => render(content, failure(error))
  if (isSearch) detach(search(context, request, content, linkWith), report)
  else poll(LIST_EVERY_MS, context.signal, () => list(context, request, content, linkWith), report)
  return { element, title: "Streams", requests: () => [request] }
}

/** @param {import("../api/server.js").Request} request @param {Query} query */
const withQuery = (request, query) => ({ ...request, query: { ...request.query, ...query } })

/** @param {string | undefined} next @param {boolean} isLater @param {(changes: Query) => string} linkWith */
const pager = (next, isLater, linkWith) =>
  div(
    "line end",
    isLater && h("a", { class: "button", href: linkWith({}) }, "Newest"),
    next && h("a", { class: "button", href: linkWith({ after: next }) }, "Older", icon("forward")),
  )

/**
 * @param {Context} context
 * @param {import("../api/server.js").Request} request
 * @param {HTMLElement} content
 * @param {(changes: Query) => string} linkWith
 */
async function list(context, request, content, linkWith) {
  const { server, route, signal } = context
  const { bucket, query } = route
  const prefix = query.get("prefix") ?? ""
  let page = await listStreams(server, request, signal)
  // The server looks at a limited number of streams for each page.
  while (page.streams.length === 0 && page.next) page = await listStreams(server, withQuery(request, { after: page.next }), signal)
  if (page.streams.length === 0) {
    return render(
      content,
      query.size > 0 ? emptyState("No stream matches", h("a", { href: link(bucket) }, "Show all streams")) : welcome(context),
    )
  }
  const { folders } = await listStreams(server, listRequest(bucket, { delimiter: "/", prefix: prefix || undefined, limit: 200 }), signal)
  const rows = page.streams.map(({ name, type, bytes, isClosed, isFork, appendedAt = 0, attributes }) => {
    const title = pick(attributes, ["title"])
    const silentMs = Math.max(0, server.now() - appendedAt)
    const state = isClosed
      ? badge("plain", "closed")
      : silentMs < ACTIVE_MS
        ? badge("live", "active")
        : badge("plain", `silent for ${duration(silentMs)}`)
    return [
      [
        h("a", { class: "name", href: streamLink({ bucket, name }) }, userText(name), isFork && icon("fork")),
        h("bdi", { class: "subtitle" }, oneLine(title ? plain(title) : type, 100)),
      ],
      attributeChips(
        attributes,
        (key, value) => linkWith({ attribute: [...new Set([...query.getAll("attribute"), condition([key], value)])] }),
        3,
      ),
      state,
      span("figure", size(bytes)),
      h("span", { class: "figure", title: dateTime(appendedAt) }, silentMs < ACTIVE_MS ? "just now" : `${duration(silentMs)} ago`),
    ]
  })
  const shown = folders.slice(0, FOLDERS_MAX).map((folder) => {
    return h(
      "a",
      { class: "button", href: linkWith({ prefix: folder }) },
      icon("folder"),
      userText(folder.slice(prefix.lastIndexOf("/") + 1, -1)),
    )
  })
  render(
    content,
    div("line", shown, folders.length > FOLDERS_MAX && span("muted", "Type a prefix to see other folders.")),
    table("Streams by their last append", ["Stream", "Attributes", "State", "Size", "Last append"], rows),
    pager(page.next, query.has("after"), linkWith),
  )
}

/** @param {Context} context */
function welcome({ server, route, may, startDemo }) {
  const headers = { "Content-Type": "application/json" }
  const command = server.curl({ path: `${route.bucket}/hello`, method: "PUT", headers, body: '{"type":"greeting","text":"hello"}' })
  const canWrite = may("create", "demo/") && may("append", "demo/")
  /** @param {{ currentTarget: HTMLButtonElement }} event */
  const onclick = ({ currentTarget }) => {
    currentTarget.disabled = true
    startDemo()
  }
  return div(
    "card welcome",
    emptyState(
      server.hasToken ? "No streams that this token can read" : "No streams yet",
      note("Every stream appears here as it is written. Step through its events, see the state after each, and fork at any of them."),
      canWrite && button([icon("play"), "Write sample streams"], startDemo, { class: "button primary large", onclick }),
      canWrite && note("Generated data: a live agent run, and an order with a bug to find. Or write your own:"),
      may("create", "hello") && codeBlock(command),
    ),
  )
}

/**
 * Shows matches as they are found, until a page is full.
 * @param {Context} context
 * @param {import("../api/server.js").Request} request
 * @param {HTMLElement} content
 * @param {(changes: Query) => string} linkWith
 */
async function search({ server, route, signal }, request, content, linkWith) {
  /** @type {Map<string, HTMLElement[]>} */
  const streams = new Map()
  for (let [found, asked] = [0, request]; ;) {
    const { matches, next } = await searchStreams(server, asked, signal)
    for (const { name, entry, isDamaged } of matches) {
      const href = streamLink({ bucket: route.bucket, name }, { at: entry.next })
      const row = h(
        "a",
        { class: "row", href },
        span("time", dateTime(entry.time)),
        isDamaged ? badge("bad", "damaged events were not searched") : entrySummary(entry),
      )
      streams.set(name, [...(streams.get(name) ?? []), row])
    }
    found += matches.length
    const isDone = !next || found >= PAGE
    const cards = [...streams].map(([name, rows]) => {
      const all = h("a", { href: streamLink({ bucket: route.bucket, name }, filterOf(route.query)) }, "All matches")
      return div(
        "card",
        div("card-head", h("h2", { class: "grow" }, userText(name)), all),
        rows.map((row) => row.cloneNode(true)),
      )
    })
    const summary =
      found === 0 ? emptyState("No event matches") : note(`The last matches of ${count(streams.size, "stream")}, newest first.`)
    render(content, isDone ? summary : loading("Searching…"), cards, isDone && pager(next, route.query.has("after"), linkWith))
    if (isDone) return
    asked = withQuery(request, { after: next })
  }
}
