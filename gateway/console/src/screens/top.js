// The busiest buckets, streams and subjects of all gateways, and their slow requests. It changes nothing.

import { hasStatus } from "../api/server.js"
import { lasted, number, oneLine, size, toSecond } from "../lib/format.js"
import { pollFigures } from "../lib/tasks.js"
import { div, h, render, span } from "../ui/dom.js"
import { link, streamLink } from "../ui/links.js"
import { badge, emptyState, failure, largeFigure, loading, note, table, userText } from "../ui/parts.js"

/**
 * @typedef {{ requests_per_second: number, received_bytes_per_second: number, sent_bytes_per_second: number, readers: number }} Load
 * @typedef {Load & { bucket: string, name: string }} Row That of a bucket has no name.
 * @typedef {{ total: Load, buckets: Row[], streams: Row[], subjects: Row[], slow: SlowRequest[] }} Top
 * @typedef {import("../ui/dom.js").Child} Child
 *
 * @typedef {object} SlowRequest
 * @property {string} time when it ended
 * @property {string} bucket
 * @property {string} [stream]
 * @property {string} operation
 * @property {number} [status] absent if the client left before the response
 * @property {number} received_bytes
 * @property {number} sent_bytes
 * @property {number} took_ms
 * @property {Record<string, number>} phases_ms
 * @property {string} [request_id]
 */

const REFRESH_MS = 2000
const LOAD_COLUMNS = ["Requests", "Received", "Sent", "Live readers"]
/** A phase with a smaller share of a request's time explains nothing. */
const PHASE_SHARE_MIN = 0.1
/** What a request waits for in the phases whose names do not say it. */
const PHASES = new Map([
  ["token", "identity provider"],
  ["upload", "client's upload"],
  ["nodes", "storage nodes"],
  ["store", "object store"],
  ["idle", "new events"],
  ["send", "client's download"],
])

/** @param {import("../ui/links.js").Context} context @returns {import("../ui/links.js").Screen} */
export function topScreen({ server, route, signal }) {
  const { bucket, query } = route
  const isOfBucket = query.has("only")
  const request = { path: "v1/top", query: { bucket: isOfBucket ? bucket : undefined } }
  const content = div("stack", loading())

  const refresh = async () => render(content, view(await server.json(request, signal)))
  const report = (/** @type {unknown} */ error) => render(content, hasStatus(error, 403) ? forbidden() : failure(error))
  pollFigures(REFRESH_MS, signal, refresh, report)

  const scopes = h(
    "nav",
    { class: "segments", "aria-label": "Scope" },
    h("a", { href: link(bucket, "top"), "aria-current": !isOfBucket }, "All buckets"),
    h("a", { href: link(bucket, "top", { only: "true" }), "aria-current": isOfBucket }, "This bucket"),
  )
  const head = div("page-head", h("h1", {}, "Top"), scopes)
  return { element: div("page", head, content), title: "Top", requests: () => [request] }
}

function forbidden() {
  return emptyState("This token cannot see the traffic", note("It needs the permission ", h("code", {}, "manage"), " on a whole bucket."))
}

/** Each table keeps its place when another one is empty, and so its scroll position. @param {Top} top */
function view({ total, buckets, streams, subjects, slow }) {
  const totals = loadTexts(total).map((text, index) => largeFigure(LOAD_COLUMNS[index] ?? "", text))
  const source = buckets.length > 0 ? "Gateways report every 5 seconds" : "No traffic in the last report of any gateway"

  return [
    h("section", { class: "card traffic", "aria-label": "Total" }, totals, note(source)),
    loadTable("Bucket", buckets, ({ bucket }) => bucketName(bucket)),
    loadTable("Stream", streams, ({ bucket, name }) => streamName(bucket, name)),
    loadTable("Subject", subjects, ({ bucket, name }) => inBucket(span("name", userText(name)), bucket)),
    h("h2", {}, "Slow requests of the last 15 minutes"),
    slow.length > 0 ? slowTable(slow) : note("No request was slow."),
  ]
}

/** @param {string} noun @param {Row[]} loads @param {(row: Row) => Child} nameOf */
function loadTable(noun, loads, nameOf) {
  const rows = loads.map((row) => [nameOf(row), ...loadTexts(row).map((text) => span("figure", text))])
  return div("loads", rows.length > 0 && table(`${noun}s`, [noun, ...LOAD_COLUMNS], rows))
}

/** @param {Load} load */
function loadTexts(load) {
  const requests = load.requests_per_second

  return [
    `${number(requests < 10 ? requests : Math.round(requests))}/s`,
    `${size(load.received_bytes_per_second)}/s`,
    `${size(load.sent_bytes_per_second)}/s`,
    number(load.readers),
  ]
}

/** @param {SlowRequest[]} requests */
function slowTable(requests) {
  const rows = requests.map(({ bucket, stream, status, request_id: id, ...request }) => [
    stream ? streamName(bucket, stream) : bucketName(bucket),
    span("figure", lasted(request.took_ms)),
    longPhases(request),
    [request.operation, id && h("bdi", { class: "subtitle request-id", title: "X-Request-Id" }, oneLine(id, 128))],
    status ? badge(status < 400 ? "plain" : "bad", String(status)) : badge("warn", "client left"),
    span("figure", size(request.received_bytes + request.sent_bytes)),
    span("figure", toSecond(Date.parse(request.time))),
  ])
  return table("Slow requests", ["Stream or bucket", "Took", "Waited for", "Request", "Status", "Bytes", "Ended"], rows)
}

/** The longest first. @param {Pick<SlowRequest, "phases_ms" | "took_ms">} request */
function longPhases({ phases_ms: phases, took_ms: tookMs }) {
  const long = Object.entries(phases).filter(([, ms]) => ms >= PHASE_SHARE_MIN * tookMs)
  long.sort(([, a], [, b]) => b - a)

  return long.map(([name, ms]) => div("", PHASES.get(name) ?? name, " ", span("figure muted", lasted(ms))))
}

/** @param {string} bucket */
const bucketName = (bucket) => h("a", { class: "name", href: link(bucket) }, userText(bucket))

/** @param {string} bucket @param {string} name */
const streamName = (bucket, name) => inBucket(h("a", { class: "name", href: streamLink({ bucket, name }) }, userText(name)), bucket)

/** @param {HTMLElement} name @param {string} bucket */
const inBucket = (name, bucket) => span("line", name, h("a", { class: "chip", href: link(bucket) }, userText(bucket)))
