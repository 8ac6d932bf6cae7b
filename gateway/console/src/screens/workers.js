// The subscriptions of a bucket: their lease and failures, and the lag of the chosen one.

import { hasStatus } from "../api/server.js"
import { Stream } from "../api/stream.js"
import { count, duration, number, oneLine, size } from "../lib/format.js"
import { areRelated, bytesAt, later } from "../lib/offsets.js"
import { poll } from "../lib/tasks.js"
import { div, h, render, span } from "../ui/dom.js"
import { link, streamLink } from "../ui/links.js"
import { badge, codeBlock, emptyState, failure, loading, note, table, userText } from "../ui/parts.js"

/**
 * @typedef {import("../ui/links.js").Context} Context
 * @typedef {object} Subscription
 * @property {string} id
 * @property {string} type
 * @property {string} status
 * @property {number} lease_ttl_ms
 * @property {number} generation
 * @property {number} wakes_without_progress
 * @property {string} [pattern]
 * @property {string} [holder]
 * @property {number} [leased_streams] if each stream has a lease of its own
 * @property {string} [failure]
 * @property {string} [description]
 * @property {{ stream: string }} [dead_letter]
 * @property {{ path: string, acked_offset: string, holder?: string }[]} [streams]
 */

const REFRESH_MS = 3000
/** The lag is measured for so many streams with work. */
const MEASURED_MAX = 20

/** @param {Context} context @returns {import("../ui/links.js").Screen} */
export function workersScreen(context) {
  const { server, route, signal } = context
  const { bucket, query } = route
  const after = query.get("after") ?? undefined
  const path = `${encodeURIComponent(bucket)}/__ds/subscriptions`
  /** @type {import("../api/server.js").Request[]} */
  const requests = [{ path, query: { after } }]
  const content = div("stack", loading())
  const refresh = async () => {
    /** @type {{ subscriptions: Subscription[], next?: string }} */
    const { subscriptions, next } = await server.json({ path, query: { after } }, signal)
    const chosen = subscriptions.find(({ id }) => id === query.get("id")) ?? subscriptions[0]
    if (!chosen) return render(content, noWorkers(context))
    const request = (requests[1] = { path: `${path}/${encodeURIComponent(chosen.id)}`, query: { pending_only: "true" } })
    const rows = subscriptions.map(({ id, type, pattern, status, holder, leased_streams: leased, generation, description }) => [
      [
        h("a", { class: "name", href: link(bucket, "workers", { after, id }) }, userText(id)),
        h("bdi", { class: "subtitle" }, oneLine(description ?? type, 100)),
      ],
      pattern ? h("code", {}, oneLine(pattern, 60)) : span("muted", "by name"),
      status === "failed"
        ? badge("bad", "failed")
        : holder || leased
          ? badge("good", status)
          : badge("plain", type === "pull-wake" ? "no worker" : status),
      leased ? badge("live", count(leased, "stream")) : holderOf(holder),
      span("figure", number(generation)),
    ])
    const more = next && div("line end", h("a", { class: "button", href: link(bucket, "workers", { after: next }) }, "More"))
    render(
      content,
      table("Subscriptions", ["Subscription", "Streams", "Status", "Lease", "Wakes"], rows),
      more,
      await details(context, await server.json(request, signal)),
    )
  }
  poll(REFRESH_MS, signal, refresh, (error) => render(content, failure(error)))
  return { element: div("page", h("h1", {}, "Workers"), content), title: "Workers", requests: () => requests }
}

/** @param {Context} context @param {Subscription} subscription */
async function details({ server, route: { bucket }, signal }, subscription) {
  const { id, type, streams = [], lease_ttl_ms: leaseMs, wakes_without_progress: stalls, dead_letter: deadLetter } = subscription
  const hasHolders = subscription.leased_streams !== undefined && type === "pull-wake"
  const rows = []
  for (const { path, acked_offset: acked, holder } of streams.slice(0, MEASURED_MAX)) {
    const stream = new Stream(server, bucket, path)
    try {
      const { start, tail } = await stream.describe(signal)
      const from = areRelated(acked, tail) ? later(acked, start) : start
      const [oldest] = (await stream.forwards(from, 1, signal)).entries
      const waited = oldest?.time === undefined ? "" : duration(Math.max(0, server.now() - oldest.time))
      rows.push([
        h("a", { class: "name", href: streamLink(stream, { at: oldest?.next }) }, userText(path)),
        span("figure", size(bytesAt(tail) - bytesAt(from))),
        span("figure", waited),
        ...(hasHolders ? [holderOf(holder)] : []),
      ])
    } catch (error) {
      if (!hasStatus(error, 403, 404, 410)) throw error
      rows.push([userText(path), span("muted", "cannot be read"), "", ...(hasHolders ? [holderOf(holder)] : [])])
    }
  }
  const facts = [
    span("", type),
    span("", `${subscription.leased_streams === undefined ? "a lease" : "the lease of each stream"} lasts ${duration(leaseMs)}`),
    span("", `${count(streams.length, "stream")} with work`),
    type === "pull-wake" &&
      streams.length > 0 &&
      !subscription.holder &&
      !subscription.leased_streams &&
      badge("warn", "work waits for a worker"),
    stalls > 0 && badge("warn", `${count(stalls, "wake")} without progress`),
    deadLetter && h("a", { href: streamLink({ bucket, name: deadLetter.stream }) }, "Dead letters"),
  ]
  return [
    div("", h("h2", {}, userText(id)), div("line meta", facts)),
    subscription.failure && failure(subscription.failure),
    rows.length === 0
      ? note("Workers have processed every event.")
      : table("Streams with work", ["Stream with work", "Lag", "Oldest event has waited", ...(hasHolders ? ["Lease"] : [])], rows),
    streams.length > MEASURED_MAX && note(`The first ${MEASURED_MAX} are shown.`),
  ]
}

/** @param {string | undefined} holder */
function holderOf(holder) {
  return holder ? badge("live", oneLine(holder, 40)) : span("muted", "free")
}

/** @param {Context} context */
function noWorkers({ server, route }) {
  const body = '{"type":"webhook","pattern":"orders/*","webhook":{"url":"https://example.com/hook"}}'
  const create = server.curl({ path: `${route.bucket}/__ds/subscriptions/mail`, method: "PUT", body })
  return div(
    "card welcome",
    emptyState(
      server.hasToken ? "No subscriptions that this token can see" : "No subscriptions",
      note("A subscription wakes a worker when its streams receive events. Its lag, lease and failures appear here."),
      codeBlock(create),
    ),
  )
}
