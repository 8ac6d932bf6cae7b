// The subscriptions of a bucket: their backlogs, leases and failures, and the work, retries and dead letters of the chosen one.

import { ApiError, hasStatus } from "../api/server.js"
import { Stream } from "../api/stream.js"
import { backlogRequest, lastLetters, subscriptionsPath } from "../api/subscriptions.js"
import { count, duration, lasted, number, oneLine, size } from "../lib/format.js"
import { areRelated, bytesAt, later } from "../lib/offsets.js"
import { detach, poll, sleep, whenVisible } from "../lib/tasks.js"
import { attemptsOf, nextAttemptOf, reasonOf } from "../stream/pending.js"
import { div, h, render, span } from "../ui/dom.js"
import { link, streamLink } from "../ui/links.js"
import { badge, codeBlock, emptyState, failure, loading, note, table, userText } from "../ui/parts.js"

/**
 * @typedef {import("../ui/links.js").Context} Context
 * @typedef {import("../api/subscriptions.js").Subscription} Subscription
 * @typedef {import("../api/subscriptions.js").Link} Link
 * @typedef {import("../api/subscriptions.js").Backlog} Backlog
 */

const REFRESH_MS = 3000
/** A description with thousands of streams has megabytes, so each listed stream delays the next refresh. */
const PAUSE_PER_STREAM_MS = 2
/** The lag is measured for so many streams with work. */
const MEASURED_MAX = 20
/** So many dead letters are shown. */
const LETTERS_MAX = 10
/** The list has the backlogs of so many subscriptions besides the chosen one. */
const BACKLOGS_MAX = 20
/** With several large backlogs, a round through the list takes minutes. An older figure is not shown. */
const BACKLOG_AGE_MAX_MS = 30_000

/** @param {Context} context @returns {import("../ui/links.js").Screen} */
export function workersScreen(context) {
  const { server, route, signal } = context
  const { bucket, query } = route
  const after = query.get("after") ?? undefined
  /** @type {import("../api/server.js").Request} */
  const listing = { path: subscriptionsPath(bucket), query: { after } }
  const requests = [listing]
  const list = new SubscriptionTable(context)
  const content = div("stack", loading())
  const letters = new LetterTable(context)

  const refresh = async () => {
    /** @type {{ subscriptions: Subscription[], next?: string }} */
    const { subscriptions, next } = await server.json(listing, signal)
    const chosen = subscriptions.find(({ id }) => id === query.get("id")) ?? subscriptions[0]
    list.show(subscriptions, next, chosen)
    if (!chosen) return render(content, noWorkers(context))

    const request = backlogRequest(bucket, chosen.id)
    requests[1] = request
    // The server has no description of a subscription whose log is lost.
    if (chosen.type === "unknown") return render(content, failure(chosen.failure))

    /** @type {Subscription} */
    const described = await server.json(request, signal)
    list.setBacklog(chosen.id, described.backlog)
    render(content, await details(context, described, letters))
    await pauseAfter(described, signal)
  }

  /** @param {unknown} error */
  const report = (error) => {
    list.show([])
    render(content, failure(error))
  }

  poll(REFRESH_MS, signal, refresh, report)
  return { element: div("page", h("h1", {}, "Workers"), list.element, content), title: "Workers", requests: () => requests }
}

/** @param {Subscription | undefined} described @param {AbortSignal} signal */
const pauseAfter = (described, signal) => sleep((described?.streams?.length ?? 0) * PAUSE_PER_STREAM_MS, signal)

/** The server lists no backlogs. So this table asks for one after the other, and the chosen subscription does not wait for that. */
class SubscriptionTable {
  element = div("stack")
  /** @type {Subscription[]} */
  #subscriptions = []
  /** @type {string | undefined} */
  #next
  /** By the ids of their subscriptions. @type {Map<string, { backlog: Backlog | undefined, readAt: number }>} */
  #backlogs = new Map()
  #isReading = false

  /** @param {Context} context */
  constructor(context) {
    this.context = context
  }

  /** @param {Subscription[]} subscriptions @param {string} [next] @param {Subscription} [chosen] The screen reads its backlog. */
  show(subscriptions, next, chosen) {
    this.#subscriptions = subscriptions
    this.#next = next
    this.#draw()

    const others = subscriptions.filter((one) => one !== chosen && one.type !== "unknown")
    if (!this.#isReading) detach(this.#readBacklogs(others.slice(0, BACKLOGS_MAX)), reportError)
  }

  /** @param {string} id @param {Backlog | undefined} backlog */
  setBacklog(id, backlog) {
    this.#backlogs.set(id, { backlog, readAt: Date.now() })
    this.#draw()
  }

  /** @param {Subscription[]} subscriptions */
  async #readBacklogs(subscriptions) {
    const { server, route, signal } = this.context
    /** A failure only leaves the cell without figures. The choice of that subscription shows the error. @param {unknown} error */
    const ignore = (error) => (error instanceof ApiError ? undefined : Promise.reject(error))

    this.#isReading = true
    try {
      for (const { id } of subscriptions) {
        await whenVisible(signal)
        const described = await server.json({ ...backlogRequest(route.bucket, id), isRepeatable: false }, signal).catch(ignore)
        this.setBacklog(id, described?.backlog)
        await pauseAfter(described, signal)
      }
    } finally {
      this.#isReading = false
    }
  }

  #draw() {
    const { bucket, query } = this.context.route
    for (const [id, { readAt }] of this.#backlogs) if (Date.now() - readAt > BACKLOG_AGE_MAX_MS) this.#backlogs.delete(id)

    const rows = this.#subscriptions.map((subscription) => {
      const href = link(bucket, "workers", { after: query.get("after") ?? undefined, id: subscription.id })
      return listRow(subscription, this.#backlogs.get(subscription.id)?.backlog, href)
    })

    render(
      this.element,
      rows.length > 0 && table("Subscriptions", ["Subscription", "Backlog", "Streams", "Status", "Lease", "Wakes"], rows),
      this.#next && div("line end", h("a", { class: "button", href: link(bucket, "workers", { after: this.#next }) }, "More")),
    )
  }
}

/** @param {Subscription} subscription @param {Backlog | undefined} backlog @param {string} href */
function listRow(subscription, backlog, href) {
  const { id, type, pattern, status, holder, leased_streams: leased, generation, description } = subscription
  const state = status === "failed" ? badge("bad", "failed") : badge(holder || leased ? "good" : "plain", status)

  return [
    [h("a", { class: "name", href }, userText(id)), h("bdi", { class: "subtitle" }, oneLine(description ?? type, 100))],
    backlog ? backlogCell(backlog) : h("a", { href }, "Show"),
    pattern ? h("code", {}, oneLine(pattern, 60)) : span("muted", "by name"),
    [state, div("muted", reasonOf(subscription.retry_reason))],
    leased ? badge("live", count(leased, "stream")) : holderOf(holder),
    span("figure", number(generation)),
  ]
}

/** @param {Backlog} backlog */
function backlogCell(backlog) {
  if (backlog.streams === 0) return span("muted", "none")
  return [span("figure", pendingStreams(backlog)), span("subtitle figure", `oldest event: ${ageOf(backlog)}`)]
}

/** @param {Backlog} backlog */
const pendingStreams = ({ streams, is_estimate: isEstimate }) => `${isEstimate ? "about " : ""}${count(streams, "stream")}`

/** The server counts whole seconds. @param {Backlog} backlog */
const ageOf = ({ age_seconds: seconds }) => (seconds < 60 ? `${seconds} s` : lasted(seconds * 1000))

/** @param {Context} context @param {Subscription} subscription @param {LetterTable} letters */
async function details(context, subscription, letters) {
  const { id } = subscription
  const deadLetters = await letters.build(subscription)

  return [
    div("", h("h2", {}, userText(id)), div("line meta", facts(context, subscription))),
    div("stack", subscription.failure && failure(subscription.failure), await work(context, subscription, letters.hasReplayed)),
    missedWork(context, subscription),
    div("stack", deadLetters, replayAdvice(context, subscription)),
    settings(context, subscription),
  ]
}

/** @param {Context} context @param {Subscription} subscription */
function facts(context, subscription) {
  const now = context.server.now()
  const { type, streams = [], backlog, leased_streams: leased, wakes_without_progress: stalls } = subscription
  const { retrying_streams: failing = 0, replaying = 0 } = subscription
  const lacksWorker = type === "pull-wake" && !subscription.holder && !leased
  const hasDueWork = streams.some(({ retry_at: retryAt = 0 }) => retryAt <= now)
  return [
    span("", type),
    span("", `${leased === undefined ? "a lease" : "the lease of each stream"} lasts ${duration(subscription.lease_ttl_ms)}`),
    failurePolicy(context, subscription),
    !!backlog?.streams && span("", `${pendingStreams(backlog)} with work, the oldest event has waited ${ageOf(backlog)}`),
    lacksWorker && hasDueWork && badge("warn", "work waits for a worker"),
    failing > 0 && badge("warn", count(failing, "failing stream")),
    failing === 0 && stalls > 0 && badge("warn", `${count(stalls, "wake")} without progress`),
    letterBadge(subscription),
    subscription.missed && badge("bad", `work missed ${count(subscription.missed.count, "time")}`),
    replaying > 0 && badge("live", `${count(replaying, "dead letter")} to handle again`),
  ]
}

/**
 * The streams with work, beginning with those that fail.
 * @param {Context} context @param {Subscription} subscription @param {boolean} hasReplayed
 */
async function work(context, subscription, hasReplayed) {
  const { streams = [], has_backlog: hasBacklog, retrying_streams: failing = 0, dead_letter: deadLetter } = subscription
  if (streams.length === 0) return note(withoutWork(subscription, hasReplayed))

  const shown = streams.toSorted((a, b) => (b.attempts ?? 0) - (a.attempts ?? 0)).slice(0, MEASURED_MAX)
  const shownFailing = shown.filter(({ attempts }) => attempts).length
  const hasHolders = subscription.leased_streams !== undefined && subscription.type === "pull-wake"
  const columns = ["Stream with work", "Lag", "Oldest event has waited"]
  if (shownFailing > 0) columns.push("Failed attempts", "Next retry", "Reason")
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
    hasBacklog && "The server lists only a part of a large backlog.",
  ]
  return [table("Streams with work", columns, rows), note(remarks.filter(Boolean).join(" ") || undefined)]
}

/** What an empty list of streams with work means. @param {Subscription} subscription @param {boolean} hasReplayed */
function withoutWork(subscription, hasReplayed) {
  const { backlog, has_backlog: hasBacklog, retrying_streams: failing, replaying, dead_letters: dead } = subscription

  if (backlog?.streams || hasBacklog || failing || replaying) return "Streams that are not listed yet may have work."
  if (subscription.missed) return "No stream has work, but some was removed before a worker handled it."
  if (dead?.count) return "No stream has work, but the dead letters below were not processed."
  if (isCountUnknown(subscription)) return "No stream has work, but events may have become dead letters."
  // The server does not remember which dead letters a replay has skipped.
  if (hasReplayed) return "No stream has work. Earlier dead letters were replayed, except those whose events were deleted or trimmed."
  return "Workers have processed every event."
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
function retryCells(link, attemptsMax, now) {
  if (!link.attempts) return ["", "", ""]
  return [badge("warn", attemptsOf(link, attemptsMax)), span("figure", nextAttemptOf(link, now)), reasonOf(link.reason)]
}

/** @param {Context} context @param {Subscription} subscription */
function failurePolicy({ route }, { dead_letter: deadLetter }) {
  if (!deadLetter) return span("", "an event that fails is retried for ever")

  const href = streamLink({ bucket: route.bucket, name: deadLetter.stream })
  const target = h("a", { href }, userText(oneLine(deadLetter.stream, 40)))
  return span("", `after ${count(deadLetter.max_attempts, "attempt")}, an event becomes a dead letter in `, target)
}

/** @param {Context} context @param {Subscription} subscription */
function replayAdvice(context, subscription) {
  if (!subscription.dead_letters?.count && !isCountUnknown(subscription)) return undefined

  const advice = note("Once the cause is repaired, hand the dead letters to the workers again:")
  return div("stack", advice, command(context, "replay", subscription.id))
}

/** @param {Context} context @param {Subscription} subscription */
function missedWork(context, { id, missed }) {
  if (!missed) return undefined

  const { last } = missed
  return div(
    "stack",
    last && div("muted", last.reason === "expired" ? "Expired last: " : "Trimmed last: ", userText(oneLine(last.stream, 100))),
    note("Once you have dealt with the missed work, clear it:"),
    command(context, "update", id, "--clear-missed"),
  )
}

/** Folded, because few visits need them. @param {Context} context @param {Subscription} subscription */
function settings(context, { id, lease_ttl_ms: leaseMs, dead_letter: deadLetter }) {
  const commands = div(
    "stack",
    note("An update keeps all pending work. If your workers create the subscription, give them the new settings and the option update."),
    command(context, "update", id, "--lease", String(leaseMs)),
    !deadLetter && note("An event that fails holds up its stream. To set such events aside in a JSON stream:"),
    !deadLetter && command(context, "update", id, "--dead-letter", "STREAM"),
  )
  return h("details", { class: "folded" }, h("summary", {}, "Change the settings"), commands)
}

/** Whether a subscription may have dead letters of which its description counts none. @param {Subscription} subscription */
function isCountUnknown({ dead_letter: deadLetter, dead_letters: dead }) {
  return !!deadLetter && !dead?.count && (!dead || !!dead.is_partial)
}

/** @param {Subscription} subscription */
function letterBadge({ dead_letters: dead }) {
  return !!dead?.count && badge("bad", `${dead.is_partial ? "at least " : ""}${count(dead.count, "dead letter")}`)
}

/** Dead letters can be large, so this table reads them again only when the description has changed. */
class LetterTable {
  #version = ""
  /** @type {import("../api/subscriptions.js").Letter[]} */
  #letters = []
  /** Whether the subscription has had dead letters, and none of them waits for a replay. */
  hasReplayed = false

  /** @param {Context} context */
  constructor(context) {
    this.context = context
  }

  /** @param {Subscription} subscription */
  async build(subscription) {
    const dead = subscription.dead_letters
    if (isCountUnknown(subscription)) return [note("The number of dead letters is unknown: the gateway has not read all of their stream.")]

    await this.#read(subscription, dead ?? { count: 0 })
    if (!dead?.count) return []

    // The token may not read the dead-letter stream.
    const letters = this.#letters.length === 0 && dead.last ? [dead.last] : this.#letters
    const rows = letters.map((letter) => this.#row(letter))

    const rest = dead.count > rows.length && note(`The newest ${number(rows.length)} of ${number(dead.count)} counted.`)
    return [table("Dead letters", ["Dead letter from", "Reason"], rows), rest]
  }

  /** @param {Subscription} subscription @param {import("../api/subscriptions.js").DeadLetters} dead */
  async #read(subscription, dead) {
    const { server, route, signal } = this.context
    const version = JSON.stringify([subscription.id, subscription.dead_letter, dead, server.tokenChanges])
    if (version === this.#version) return

    // A replay takes the oldest letters first, so the counted ones are the newest.
    const wanted = Math.max(1, Math.min(dead.count, LETTERS_MAX))
    const letters = await lastLetters(server, route.bucket, subscription, wanted, signal)
    this.hasReplayed = dead.count === 0 && letters.length > 0
    this.#letters = letters.filter(({ isReplayed }) => !isReplayed)
    this.#version = version
  }

  /** @param {import("../api/subscriptions.js").Letter} letter */
  #row({ stream: name, reason, next }) {
    const href = streamLink({ bucket: this.context.route.bucket, name }, { at: next })
    return [h("a", { class: "name", href }, userText(name)), reasonOf(reason) || span("muted", "not reported")]
  }
}

/** A command for this server and bucket. @param {Context} context @param {string} verb @param {string} id @param {string[]} flags */
function command({ server, route }, verb, id, ...flags) {
  return codeBlock(server.command(`subscription ${verb}`, route.bucket, id, ...flags))
}

/** @param {string | undefined} holder */
function holderOf(holder) {
  return holder ? badge("live", oneLine(holder, 40)) : span("muted", "free")
}

/** @param {Context} context */
function noWorkers({ server, route }) {
  const body = '{"type":"webhook","pattern":"orders/*","webhook":{"url":"https://example.com/hook"}}'
  const create = server.curl({ path: subscriptionsPath(route.bucket, "mail"), method: "PUT", body })
  return div(
    "card welcome",
    emptyState(
      server.hasToken ? "No subscriptions that this token can see" : "No subscriptions",
      note("A subscription wakes a worker when its streams receive events. Its lag, lease and failures appear here."),
      codeBlock(create),
    ),
  )
}
