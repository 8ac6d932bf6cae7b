// The line above the table of streams that says what the whole bucket uses. It never asks for a token.

import { hasStatus, ignoreRefusal } from "../api/server.js"
import { count, number, size, toSecond } from "../lib/format.js"
import { pollFigures } from "../lib/tasks.js"
import { h, render, span } from "../ui/dom.js"
import { badge, messageOf } from "../ui/parts.js"

/**
 * @typedef {object} Usage
 * @property {number} streams
 * @property {number} bytes
 * @property {number} requests
 * @property {number} received_bytes
 * @property {number} sent_bytes
 * @property {string} [traffic_since]
 */

const REFRESH_MS = 5000
/** From this share of a quota on, the line warns. */
const NEARLY_FULL = 0.9

/** @param {import("../ui/links.js").Context} context */
export function usageLine({ server, route, signal }) {
  const request = { path: encodeURIComponent(route.bucket), query: { usage: "true" }, isOptional: true, isRepeatable: false }
  const element = h("section", { class: "line meta usage", "aria-label": "Usage of the bucket" }, "Usage: …")
  const forbidden = new AbortController()

  /** @param {unknown} error */
  const onRefusal = (error) => {
    // Another token builds the screen anew.
    if (hasStatus(error, 401, 403)) forbidden.abort()
    return ignoreRefusal(error)
  }

  const refresh = async () => {
    const bucket = await server.json(request, signal).catch(onRefusal)
    render(element, bucket?.usage && figures(bucket))
  }

  const report = (/** @type {unknown} */ error) => render(element, `The usage is unknown. ${messageOf(error)}`)
  pollFigures(REFRESH_MS, AbortSignal.any([signal, forbidden.signal]), refresh, report)
  return { element, request }
}

/** @param {{ usage: Usage, max_streams?: number, max_bytes?: number }} bucket */
function figures({ usage, max_streams: streamsMax, max_bytes: bytesMax }) {
  const streams = amount("Streams in the bucket", usage.streams, streamsMax, number)
  const traffic = `${count(usage.requests, "request")}, ${size(usage.received_bytes)} received, ${size(usage.sent_bytes)} sent`
  const since = usage.traffic_since ? ` since ${toSecond(Date.parse(usage.traffic_since))}` : ""

  return [
    h("span", { title: "Subscriptions and soft-deleted streams count, too" }, streams),
    amount("Stored", usage.bytes, bytesMax, size),
    span("", "Traffic: ", traffic, since),
  ]
}

/** @param {string} label @param {number} used @param {number | undefined} quota @param {(value: number) => string} format */
function amount(label, used, quota, format) {
  const figure = [`${label}: `, h("strong", {}, format(used))]
  if (quota === undefined) return span("", figure)

  const warning = used >= quota ? badge("bad", "full") : used >= NEARLY_FULL * quota && badge("warn", "nearly full")
  return span("line", span("", figure, ` of ${format(quota)}`), warning)
}
