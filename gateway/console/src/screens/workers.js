// The subscriptions of a bucket: their lease and failures, and the work, retries and dead letters of the chosen one.

import { hasStatus } from "../api/server.js"
import { Stream } from "../api/stream.js"
import { count, duration, number, oneLine, shellWord, size } from "../lib/format.js"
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
 * @property {{ stream: string, max_attempts: number }} [dead_letter]
 * @property {boolean} [has_backlog] whether streams beyond `streams` may have work
 * @property {number} [retrying_streams] also those that are not listed
 * @property {number} [replaying] dead letters that wait to be handled again
 * @property {Link[]} [streams]
 */

/**
 * @typedef {object} Link
 * @property {string} path
 * @property {string} acked_offset
 * @property {string} [holder]
 * @property {number} [attempts] the failed attempts on its next event
 * @property {number} [retry_at] the end of its pause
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
      status === "failed" ? badge("bad", "failed") : badge(holder || leased ? "good" : "plain", status),
      leased ? badge("live", count(leased, "stream")) : holderOf(holder),
      span("figure", number(generation)),
    ])
    const more = next && div("line end", h("a", { class: "button", href: link(bucket, "workers", { after: next }) }, "More"))
    render(
      content,
      table("Subscriptions", ["Subscription", "Streams", "Status", "Lease", "Wakes"], rows),
      more,
      // The server has no description of a subscription whose log is lost.
      chosen.type === "unknown" ? failure(chosen.failure) : await details(context, await server.json(request, signal)),
    )
  }
  poll(REFRESH_MS, signal, refresh, (error) => render(content, failure(error)))
  return { element: div("page", h("h1", {}, "Workers"), content), title: "Workers", requests: () => requests }
}

/** @param {Context} context @param {Subscription} subscription */
async function details(context, subscription) {
  const { id, lease_ttl_ms: leaseMs } = subscription
  return [
    div("", h("h2", {}, userText(id)), div("line meta", facts(subscription, context.server.now()))),
    div("stack", subscription.failure && failure(subscription.failure), await work(context, subscription)),
    div("stack", h("h2", {}, "Events that fail"), deadLetters(context, subscription)),
    div(
      "stack",
      h("h2", {}, "Settings"),
      note("An update changes the leases, the dead-letter stream or the description, and keeps all pending work:"),
      command(context, "update", id, "--lease", String(leaseMs)),
      note("If your workers create the subscription when they start, give them the new settings too. Otherwise their next start fails."),
    ),
  ]
}

/** @param {Subscription} subscription @param {number} now */
function facts(subscription, now) {
  const { type, streams = [], has_backlog: hasBacklog, leased_streams: leased, wakes_without_progress: stalls } = subscription
  const { retrying_streams: failing = 0, replaying = 0 } = subscription
  const lacksWorker = type === "pull-wake" && !subscription.holder && !leased
  const hasDueWork = streams.some(({ retry_at: retryAt = 0 }) => retryAt <= now)
  const listed = `${count(streams.length, "stream")} with work`
  return [
    span("", type),
    span("", `${leased === undefined ? "a lease" : "the lease of each stream"} lasts ${duration(subscription.lease_ttl_ms)}`),
    streams.length > 0 && span("", hasBacklog ? `at least ${listed}` : listed),
    hasBacklog && badge("warn", "backlog"),
    lacksWorker && hasDueWork && badge("warn", "work waits for a worker"),
    failing > 0 && badge("warn", count(failing, "failing stream")),
    failing === 0 && stalls > 0 && badge("warn", `${count(stalls, "wake")} without progress`),
    replaying > 0 && badge("live", `${count(replaying, "dead letter")} to handle again`),
  ]
}

/** The streams with work, beginning with those that fail. @param {Context} context @param {Subscription} subscription */
async function work(context, subscription) {
  const { streams = [], has_backlog: hasBacklog, retrying_streams: failing = 0, dead_letter: deadLetter } = subscription
  if (streams.length === 0) {
    const mayHaveWork = hasBacklog || failing > 0 || subscription.replaying
    return note(mayHaveWork ? "Streams that are not listed yet may have work." : "Workers have processed every event.")
  }
  const shown = streams.toSorted((a, b) => (b.attempts ?? 0) - (a.attempts ?? 0)).slice(0, MEASURED_MAX)
  const shownFailing = shown.filter(({ attempts }) => attempts).length
  const hasHolders = subscription.leased_streams !== undefined && subscription.type === "pull-wake"
  const columns = ["Stream with work", "Lag", "Oldest event has waited"]
  if (shownFailing > 0) columns.push("Failed attempts", "Next retry")
  if (hasHolders) columns.push("Lease")
  const rows = []
  for (const stream of shown) {
    const row = await lagCells(context, stream)
    if (shownFailing > 0) row.push(...retryCells(stream, deadLetter?.max_attempts, context.server.now()))
    if (hasHolders) row.push(holderOf(stream.holder))
    rows.push(row)
  }
  const remarks = [
    streams.length > MEASURED_MAX && `The first ${MEASURED_MAX} are shown.`,
    failing > shownFailing && `Not shown: ${count(failing - shownFailing, "failing stream")}.`,
    hasBacklog && "The server lists only a part of a backlog, so the total is unknown.",
  ]
  return [table("Streams with work", columns, rows), note(remarks.filter(Boolean).join(" ") || undefined)]
}

/** @param {Context} context @param {Link} link @returns {Promise<import("../ui/dom.js").Child[]>} */
async function lagCells({ server, route, signal }, { path, acked_offset: acked }) {
  const stream = new Stream(server, route.bucket, path)
  try {
    const { start, tail } = await stream.describe(signal)
    const from = areRelated(acked, tail) ? later(acked, start) : start
    const [oldest] = (await stream.forwards(from, 1, signal)).entries
    const waited = oldest?.time === undefined ? "" : duration(Math.max(0, server.now() - oldest.time))
    return [
      h("a", { class: "name", href: streamLink(stream, { at: oldest?.next }) }, userText(path)),
      span("figure", size(bytesAt(tail) - bytesAt(from))),
      span("figure", waited),
    ]
  } catch (error) {
    if (!hasStatus(error, 403, 404, 410)) throw error
    return [userText(path), span("muted", "cannot be read"), ""]
  }
}

/** @param {Link} link @param {number | undefined} attemptsMax @param {number} now */
function retryCells({ attempts, retry_at: retryAt = 0, holder }, attemptsMax, now) {
  if (!attempts) return ["", ""]
  const failed = attemptsMax ? `${number(attempts)} of ${number(attemptsMax)}` : number(attempts)
  const next = retryAt > now ? `in ${duration(retryAt - now)}` : "now"
  return [badge("warn", failed), span("figure", holder ? "running" : next)]
}

/** @param {Context} context @param {Subscription} subscription */
function deadLetters(context, { id, dead_letter: deadLetter }) {
  if (!deadLetter) {
    return [
      note("An event that fails is retried for ever, and holds up its stream. To set such events aside in a JSON stream:"),
      command(context, "update", id, "--dead-letter", "STREAM"),
    ]
  }
  const href = streamLink({ bucket: context.route.bucket, name: deadLetter.stream })
  return [
    note(
      `After ${count(deadLetter.max_attempts, "attempt")}, an event becomes a dead letter in `,
      h("a", { href }, userText(oneLine(deadLetter.stream, 40))),
      ". Once the cause is repaired, hand the dead letters to the workers again:",
    ),
    command(context, "replay", id),
  ]
}

/** A command for this server and bucket. @param {Context} context @param {string} verb @param {string} id @param {string[]} flags */
function command({ server, route }, verb, id, ...flags) {
  const options = [...flags, "--url", server.base.href.slice(0, -1), "--bucket", route.bucket]
  const words = id.startsWith("-") ? [...options, "--", id] : [id, ...options]
  return codeBlock(`ursula subscription ${verb} ${words.map(shellWord).join(" ")}`)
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
