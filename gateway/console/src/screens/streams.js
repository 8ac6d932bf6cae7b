// The table of runs and other streams by their latest append, and one box that searches names, attributes and events.

import { listDeleted, listRequest, listStreams, searchRequest } from "../api/bucket.js"
import { filterQuery, isFiltering } from "../api/stream.js"
import { count, dateTime, duration, lasted, number, oneLine, size } from "../lib/format.js"
import { condition, fields, isContainer, plain } from "../lib/json.js"
import { detach, poll } from "../lib/tasks.js"
import { deletedTable, offerUndo } from "../stream/delete.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { conditionIn, filterOf, go, link, streamLink, withTyped } from "../ui/links.js"
import { attributeChips, badge, button, codeBlock, emptyState, failure, hasEnded, icon, isInternal } from "../ui/parts.js"
import { loading, note, searchBox, statusBadge, table, userText } from "../ui/parts.js"
import { filterChips } from "../ui/values.js"
import { showMatches } from "./matches.js"

/**
 * @typedef {import("../ui/links.js").Context} Context
 * @typedef {import("../api/server.js").Query} Query
 * @typedef {import("../api/bucket.js").Listed} Listed
 * @typedef {(changes: Query) => string} LinkWith
 */

const PAGE = 50
const FOLDERS_MAX = 24
const LIST_EVERY_MS = 2000
/** An open stream without an append for this time is called silent. */
const ACTIVE_MS = 10_000
const MATCHES_OF_STREAM_MAX = 5
const STATUSES = { "": "All", running: "Running", failed: "Failed" }
const HOURS = { "": "Any time", 1: "Last hour", 24: "Last day", 168: "Last week" }
/** The table has a column for these. */
const COLUMNS = ["tokens", "duration_ms"]

/** @param {Context} context @returns {import("../ui/links.js").Screen} */
export function streamsScreen(context) {
  const { server, route, signal, may } = context
  const { bucket, query } = route
  const [prefix = "", status = "", hours = "", after] = ["prefix", "status", "hours", "after"].map((name) => query.get(name) ?? undefined)
  const [filter, attribute] = [filterOf(query), query.getAll("attribute")]
  // A later page must have the same beginning.
  const at = Number(hours) > 0 ? (query.get("at") ?? Math.max(0, Math.round(server.now() - Number(hours) * 3_600_000))) : undefined
  /** @type {LinkWith} */
  const linkWith = (changes) => link(bucket, "", { prefix, status, hours, attribute, ...filter, ...changes })
  const where = status && status !== "deleted" ? [...attribute, condition(["status"], status)] : attribute
  const [isSearch, isNamed] = [isFiltering(filter) && status !== "deleted", query.has("named")]
  const isList = !isSearch || (filter.where.length === 0 && (isNamed || !after))
  const common = { prefix: prefix || undefined, at, limit: PAGE }
  const listing = listRequest(bucket, { ...common, order: "recent", ...filterQuery(filter), where, after })
  const search = searchRequest(bucket, filter, { ...common, having: where, last: MATCHES_OF_STREAM_MAX })
  const [tabs, undo, content, matches, further] = [div("line"), div(""), div("stack", isList && loading()), div("stack"), div("")]
  const suggestions = h("datalist", { id: "suggestions" })
  /** The keys of the attributes that were listed. @type {Set<string>} */
  const keys = new Set(["status"])

  /** A condition is one on attributes if any stream has them, and otherwise one on events. @param {string} typed */
  async function find(typed) {
    const [, key, value] = /^([\w.-]+)[:=](\S.*)/.exec(typed) ?? []
    const wanted = key ? `/${key}=${value}` : conditionIn(typed)
    const isFound = async () => (await listStreams(server, listRequest(bucket, { where: wanted, limit: 1 }), signal)).streams.length > 0
    const isAttribute =
      wanted && (keys.has(/[\w.-]+/.exec(wanted)?.[0] ?? "") || (/^[^!<>]+=/.test(wanted) && (await isFound().catch(() => false))))
    go(linkWith(isAttribute ? { attribute: [...new Set([...attribute, wanted])] } : withTyped(filter, typed)))
  }

  function drawTabs() {
    const all = Object.entries({ ...STATUSES, ...(context.keepsDeleted() && { deleted: "Deleted" }) })
    const links = all.map(([name, label]) => h("a", { href: linkWith({ status: name }), "aria-current": name === status }, label))
    const options = Object.entries(HOURS)
      .toSorted(([a], [b]) => Number(a) - Number(b))
      .map(([value, label]) => h("option", { value, selected: value === hours }, label))
    render(
      tabs,
      h("nav", { class: "segments", "aria-label": "Status" }, links),
      h("select", { "aria-label": "Last activity", onchange: (event) => go(linkWith({ hours: event.currentTarget.value })) }, options),
      ...filterChips({ where: attribute, contains: [] }, ({ where }) => linkWith({ attribute: where }), "attribute"),
      ...filterChips(filter, linkWith),
      span("grow"),
      may("create", "imports/") &&
        button([icon("upload"), "Open a transcript"], context.chooseFiles, { title: "Or drop a file on the page" }),
    )
  }

  async function list() {
    drawTabs()
    if (status === "deleted") {
      const { streams, next } = await listDeleted(server, bucket, { prefix, after }, signal)
      return render(
        content,
        streams.length > 0 ? deletedTable(context, streams) : emptyState("No deleted streams are kept"),
        pager(next, !!after, linkWith),
      )
    }
    let page = await listStreams(server, listing, signal)
    // The server looks at a limited number of streams for each page. Beside a search of events, the user asks for the next one.
    const goesOn = () => page.streams.length === 0 && page.next && (!isSearch || isNamed)
    while (goesOn()) page = await listStreams(server, { ...listing, query: { ...listing.query, after: page.next } }, signal)
    const { streams, next } = page
    const [isFirst, more] = [
      [...query.keys()].every((name) => name === "deleted"),
      pager(next, !!after, (changes) => linkWith({ ...changes, ...(changes["after"] && { at, named: Number(isSearch) }) })),
    ]
    if (streams.length === 0 && isSearch)
      return render(content, next && div("line", note("No recent stream has this in its name or attributes."), more))
    if (streams.length === 0)
      return render(
        content,
        isFirst ? welcome(context) : emptyState("No stream matches", h("a", { href: link(bucket) }, "Show all streams")),
      )
    const { folders } = isSearch
      ? { folders: [] }
      : await listStreams(server, listRequest(bucket, { delimiter: "/", prefix: common.prefix, limit: 200 }), signal)
    const pairs = streams.flatMap(({ attributes }) => [...fields(attributes)]).filter(([key]) => !isInternal(key) && keys.add(key))
    const offered = pairs.filter(
      ([key, value]) => !/^(title|tokens|duration_ms|error)$/.test(key) && !isContainer(value) && value.length < 60,
    )
    render(
      suggestions,
      [...new Set(offered.map(([key, value]) => `${key}=${plain(value)}`))].toSorted().map((value) => h("option", { value })),
    )
    const shown = folders.slice(0, FOLDERS_MAX).map((folder) => {
      return h(
        "a",
        { class: "button", href: linkWith({ prefix: folder }) },
        icon("folder"),
        userText(folder.slice(prefix.lastIndexOf("/") + 1, -1)),
      )
    })
    const total = `${next && !after ? "The latest " : ""}${count(streams.length, "stream")}${isSearch ? " with this in the name or attributes" : ""}`
    const rows = streams.map((stream) => row(context, stream, (where) => linkWith({ attribute: [...new Set([...attribute, where])] })))
    render(
      content,
      div("line", shown, folders.length > FOLDERS_MAX && span("muted", "Search for other folders."), span("grow"), span("muted", total)),
      div(
        "runs",
        table("Streams by their last append", ["Stream", "Status", "Attributes", "Duration", "Tokens", "Size", "Last activity"], rows),
      ),
      more,
    )
  }

  const segments = prefix.split("/").slice(0, -1)
  const crumbs = segments.flatMap((segment, index) => [
    span("slash", "/"),
    h("a", { href: linkWith({ prefix: `${segments.slice(0, index + 1).join("/")}/` }) }, userText(segment)),
  ])
  const box = searchBox("Search all events, names and attributes", {
    name: "search",
    list: "suggestions",
    title: "A text, status=failed or /type=tool_call",
  })
  const report = (/** @type {HTMLElement} */ target) => (/** @type {unknown} */ error) => render(target, failure(error))
  const onsubmit = onSubmit((value) => detach(find(value("search").trim()), report(content)))
  const head = div(
    "page-head",
    h("h1", {}, h("a", { href: link(bucket) }, "Streams"), crumbs),
    h("form", { class: "wide", onsubmit }, box, suggestions),
  )
  drawTabs()
  if (isList && !isSearch) poll(LIST_EVERY_MS, signal, list, report(content))
  else if (isList) detach(list(), report(content))
  if (isSearch && !isNamed) {
    const page = (/** @type {string | undefined} */ next) =>
      render(
        further,
        pager(next, !!after, (changes) => linkWith({ ...changes, at: changes["after"] && at })),
      )
    detach(showMatches(context, search, matches).then(page), report(matches))
  }
  if (query.has("deleted")) offerUndo(context, query.get("deleted") ?? "", undo)
  const requests = () => [...(isList ? [listing] : []), ...(isSearch ? [search] : [])]
  return { element: div("page", head, tabs, undo, content, matches, further), title: "Streams", requests, draw: drawTabs }
}

/** @param {string | undefined} next @param {boolean} isLater @param {LinkWith} linkWith */
const pager = (next, isLater, linkWith) =>
  div(
    "line end",
    isLater && h("a", { class: "button", href: linkWith({}) }, "Newest"),
    next && h("a", { class: "button", href: linkWith({ after: next }) }, "Older", icon("forward")),
  )

/** @param {Context} context @param {Listed} stream @param {(condition: string) => string} linkTo */
function row({ server, route: { bucket } }, { name, type, bytes, isClosed, isFork, createdAt = 0, appendedAt = 0, attributes }, linkTo) {
  const all = fields(attributes)
  const [title, status, error, href] = [all.get("title"), all.get("status"), all.get("error"), streamLink({ bucket, name })]
  const [tokens, tookMs] = [Number(all.get("tokens")), Number(all.get("duration_ms") ?? appendedAt - (createdAt || appendedAt))]
  const silentMs = Math.max(0, server.now() - appendedAt)
  const activity = silentMs < ACTIVE_MS ? !status && badge("live", "active") : span("subtitle", `silent for ${duration(silentMs)}`)
  const own = h("a", { class: title ? "subtitle" : "name", href }, userText(name), isFork && icon("fork"))
  return [
    [
      title && h("a", { class: "name", href }, h("bdi", {}, oneLine(plain(title), 100))),
      own,
      type !== "application/json" && span("subtitle", oneLine(type, 60)),
    ],
    [
      statusBadge(status),
      !hasEnded(status) && (isClosed ? badge("plain", "closed") : activity),
      error && h("bdi", { class: "subtitle" }, oneLine(plain(error), 70)),
    ],
    attributeChips(attributes, (key, value) => linkTo(condition([key], value)), 3, COLUMNS),
    span("figure", tookMs >= (all.has("duration_ms") ? 1 : 50) && lasted(tookMs)),
    span("figure", tokens > 0 && number(tokens)),
    span("figure", size(bytes)),
    h("span", { class: "figure", title: dateTime(appendedAt) }, silentMs < ACTIVE_MS ? "just now" : `${duration(silentMs)} ago`),
  ]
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
      canWrite &&
        note("Generated data: agent runs, and an order with a bug to find. Or drop a transcript on this page, or write a stream:"),
      may("create", "hello") && codeBlock(command),
    ),
  )
}
