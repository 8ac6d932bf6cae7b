// The screen with the table of runs and other streams, and one box that searches names, attributes and events.

import { listBuckets, listDeleted, searchRequest } from "../api/bucket.js"
import { ignoreRefusal } from "../api/server.js"
import { isFiltering } from "../api/stream.js"
import { oneLine } from "../lib/format.js"
import { fields, isContainer, plain } from "../lib/json.js"
import { detach, poll, sleep } from "../lib/tasks.js"
import { deletedTable, offerUndo } from "../stream/delete.js"
import { askToErase, erasureNotice, targetOfTable } from "../stream/erase.js"
import { PAGE, StreamList, pager } from "../table/list.js"
import { chooseMeaning, linkToMeaning, otherMeanings } from "../table/search.js"
import { selectionOf } from "../table/selection.js"
import { div, h, onSubmit, render, span } from "../ui/dom.js"
import { go, link } from "../ui/links.js"
import { button, codeBlock, emptyState, failure, icon, isInternal } from "../ui/parts.js"
import { loading, note, searchBox, userText } from "../ui/parts.js"
import { filterChips } from "../ui/values.js"
import { showMatches } from "./matches.js"
import { usageLine } from "./usage.js"

/**
 * @typedef {import("../ui/links.js").Context} Context
 * @typedef {import("../table/selection.js").Selection} Selection
 */

const LIST_EVERY_MS = 2000
/** A costly list is read less often: its pause grows by this multiple of its own time, up to a limit. */
const EXTRA_PAUSE = { factor: 3, msMax: 15_000 }
const OTHER_BUCKETS_MAX = 8
const MATCHES_OF_STREAM_MAX = 5
const STATUSES = { "": "All", running: "Running", failed: "Failed" }
const HOURS = { "": "Any time", 1: "Last hour", 24: "Last day", 168: "Last week" }
const MEANINGS = { attribute: "streams with", where: "events with", contains: "the text" }

/** @param {Context} context @returns {import("../ui/links.js").Screen} */
export function streamsScreen(context) {
  const { route, signal } = context
  const { bucket, query } = route
  const selection = selectionOf(context)
  const { prefix, status, filter, having, at, after } = selection
  const isSearch = isFiltering(filter) && status !== "deleted"
  /** Whether a later page of a search continues its streams, and not its events. */
  const isNamed = query.has("named")
  const isList = !isSearch || (filter.where.length === 0 && (isNamed || !after))
  const isUnfiltered = [...query.keys()].every((name) => name === "prefix")
  const scope = { prefix: prefix || undefined, at, having }
  const search = searchRequest(bucket, filter, { ...scope, limit: PAGE, last: MATCHES_OF_STREAM_MAX })
  const tabs = div("line")
  const undo = div("")
  const otherBuckets = div("")
  const content = div("stack", isList && loading())
  const matches = div("stack")
  const further = div("")
  const samples = div("")
  const list = new StreamList(context, selection, content, () => !isSearch && noStreams(context))
  const report = (/** @type {HTMLElement} */ target) => (/** @type {unknown} */ error) => render(target, failure(error))
  const { form, suggest } = searchForm(context, selection, report(content))
  const draw = () => render(tabs, controls(context, selection))

  async function refresh() {
    draw()
    if (status === "deleted") return render(content, await deletedStreams(context, selection))
    const began = performance.now()
    const streams = await list.refresh()
    suggest(streams)
    render(samples, isUnfiltered && !prefix && offerSamples(context, streams))
    render(otherBuckets, streams.length === 0 && isUnfiltered && (await pointToBuckets(context)))
    await sleep(Math.min(EXTRA_PAUSE.msMax, EXTRA_PAUSE.factor * (performance.now() - began)), signal)
  }

  async function searchEvents() {
    const next = await showMatches(context, search, matches)
    render(further, pager(selection, next))
  }

  draw()
  if (!isSearch) poll(LIST_EVERY_MS, signal, refresh, report(content))
  if (isSearch && isList) detach(refresh(), report(content))
  if (isSearch && !isNamed) detach(searchEvents(), report(matches))
  if (query.has("deleted")) offerUndo(context, query.get("deleted") ?? "", undo, signal)
  const head = div("page-head", h("h1", {}, h("a", { href: link(bucket) }, "Streams"), crumbs(selection)), form)
  const instead = alternatives(selection, query.get("typed"))
  const usage = usageLine(context)
  const erasure = query.has("erasure") && erasureNotice(context, query.get("erasure") ?? "")
  const element = div("page listing", head, usage.element, tabs, instead, undo, erasure, otherBuckets, content, matches, further, samples)
  const requests = () => [...(isList ? [list.request] : []), ...(isSearch ? [search] : []), usage.request]
  return { element, title: "Streams", requests, draw }
}

/** @param {Selection} selection */
function crumbs({ prefix, linkWith }) {
  const segments = prefix.split("/").slice(0, -1)
  return segments.flatMap((segment, index) => [
    span("slash", "/"),
    h("a", { href: linkWith({ prefix: `${segments.slice(0, index + 1).join("/")}/` }) }, userText(segment)),
  ])
}

/** @param {Context} context @param {Selection} selection @param {(error: unknown) => void} report */
function searchForm(context, selection, report) {
  const suggestions = h("datalist", { id: "suggestions" })
  /** @type {import("../api/bucket.js").Listed[]} */
  let listed = []

  /** @param {import("../api/bucket.js").Listed[]} streams */
  function suggest(streams) {
    listed = streams
    const offered = new Set()
    for (const [key, value] of streams.flatMap(({ attributes }) => [...fields(attributes)])) {
      if (isInternal(key)) continue
      const isUnique = /^(title|tokens|duration_ms|error)$/.test(key)
      if (!isUnique && !isContainer(value) && value.length < 60) offered.add(`${key}=${plain(value)}`)
    }
    const options = [...offered].toSorted().map((value) => h("option", { value }))
    render(suggestions, options)
  }

  /** @param {string} typed */
  async function find(typed) {
    if (!typed) return go(selection.linkWith({}))
    const spinner = box.appendChild(span("spinner"))
    const meaning = await chooseMeaning(context, selection, typed, listed).finally(() => spinner.remove())
    go(linkToMeaning(selection, typed, meaning))
  }

  const box = searchBox("Search all events, names and attributes", {
    name: "search",
    list: "suggestions",
    title: "A text, user=ada, tokens>5000 or /type=tool_call",
  })
  const onsubmit = onSubmit((value) => detach(find(value("search").trim()), report))
  return { form: h("form", { class: "wide", onsubmit }, box, suggestions), suggest }
}

/** What else the last entry of the search box can mean. @param {Selection} selection @param {string | null} typed */
function alternatives(selection, typed) {
  if (!typed) return undefined
  const links = otherMeanings(selection, typed).map((meaning) => {
    const content = [span("key", MEANINGS[meaning.kind]), " ", h("bdi", {}, oneLine(meaning.text, 60))]
    return h("a", { class: "chip", href: linkToMeaning(selection, typed, meaning) }, content)
  })
  return links.length > 0 && div("line", span("label", "Search instead for"), links)
}

/** @param {Context} context @param {Selection} selection */
function controls(context, selection) {
  const { keepsDeleted, may, chooseFiles } = context
  const { prefix, status, hours, attribute, filter, linkWith } = selection
  const erasable = may("erase", prefix) && targetOfTable(selection)
  const statuses = Object.entries({ ...STATUSES, ...(keepsDeleted() && { deleted: "Deleted" }) })
  const links = statuses.map(([name, label]) =>
    h("a", { href: linkWith({ status: name }), "aria-current": name === status }, label),
  )
  const options = Object.entries(HOURS)
    .toSorted(([a], [b]) => Number(a) - Number(b))
    .map(([value, label]) => h("option", { value, selected: value === hours }, label))
  /** @param {{ currentTarget: HTMLSelectElement }} event */
  const onchange = (event) => go(linkWith({ hours: event.currentTarget.value }))
  return [
    h("nav", { class: "segments", "aria-label": "Status" }, links),
    h("select", { "aria-label": "Last activity", onchange }, options),
    ...filterChips({ where: attribute, contains: [] }, ({ where }) => linkWith({ attribute: where }), "attribute"),
    ...filterChips(filter, linkWith),
    span("grow"),
    erasable && button([icon("trash"), "Erase these…"], () => askToErase(context, erasable)),
    may("create", "imports/") &&
      button([icon("upload"), "Open a transcript"], chooseFiles, { title: "Or drop a file on the page" }),
  ]
}

/** @param {Context} context @param {Selection} selection */
async function deletedStreams(context, selection) {
  const { prefix, after, hours, attribute, filter } = selection
  if (hours || attribute.length + filter.where.length > 0) return emptyState("Deleted streams can be searched only by their names")

  const words = filter.contains.map((text) => text.toLowerCase())
  const matches = (/** @type {{ name: string }} */ { name }) => words.every((word) => name.toLowerCase().includes(word))
  const streams = []
  let next = after

  // The server cannot search this list.
  do {
    const page = await listDeleted(context.server, context.route.bucket, { prefix, after: next }, context.signal)
    streams.push(...page.streams.filter(matches))
    next = page.next
  } while (next && streams.length === 0)

  const nothing = words.length > 0 ? "No deleted stream has such a name" : "No deleted streams are kept"
  return [streams.length > 0 ? deletedTable(context, streams) : emptyState(nothing), pager(selection, next)]
}

/** A reload can have interrupted the samples. @param {Context} context @param {import("../api/bucket.js").Listed[]} streams */
function offerSamples({ may, startDemo }, streams) {
  const hasOnlySamples = streams.length > 0 && streams.every(({ name }) => name.startsWith("demo/"))

  return hasOnlySamples && may("create", "demo/") && button([icon("play"), "Add missing samples, and play the live one"], startDemo)
}

/**
 * After `PUT /demo` and `PUT /demo/hello`, the bucket `default` is still empty. The server lists only the buckets that the token may see.
 * @param {Context} context
 */
async function pointToBuckets({ server, route, signal }) {
  const buckets = (await listBuckets(server, signal).catch(ignoreRefusal)) ?? []
  const others = buckets.filter(({ bucket }) => bucket !== route.bucket)
  if (others.length === 0) return undefined

  const links = others.slice(0, OTHER_BUCKETS_MAX).map(({ bucket }) => h("a", { class: "button small", href: link(bucket) }, bucket))
  const text = span("", "This is the bucket ", h("strong", {}, userText(route.bucket)), ". Your streams may be in another one:")
  return div("callout line", text, links, others.length > links.length && span("muted", "The menu at the top has more."))
}

/** @param {Context} context */
function noStreams(context) {
  const { bucket, query } = context.route
  if ([...query.keys()].every((name) => name === "deleted" || name === "erasure")) return welcome(context)
  return emptyState("No stream matches", h("a", { href: link(bucket) }, "Show all streams"))
}

/** @param {Context} context */
function welcome({ server, route, may, startDemo }) {
  const headers = { "Content-Type": "application/json" }
  const path = `${encodeURIComponent(route.bucket)}/hello`
  const command = server.curl({ path, method: "PUT", headers, body: '{"type":"greeting","text":"hello"}' })
  const canWrite = may("create", "demo/") && may("append", "demo/")
  /** @param {{ currentTarget: HTMLButtonElement }} event */
  const onclick = ({ currentTarget }) => {
    currentTarget.disabled = true
    startDemo()
  }
  return div(
    "card welcome",
    emptyState(
      server.hasToken ? "No streams that this token can read" : "No streams yet in this bucket",
      note("Every stream appears here as it is written. Step through its events, see the state after each, and fork at any of them."),
      canWrite && button([icon("play"), "Write sample streams"], startDemo, { class: "button primary large", onclick }),
      canWrite &&
        note("Generated data: the chats of two users, agent runs, a document, a workflow, and an order with a bug to find. Or drop a transcript on this page, or write a stream:"),
      may("create", "hello") && codeBlock(command),
    ),
  )
}
