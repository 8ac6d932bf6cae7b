// What a stream waits for, in plain words: its timers, and the retries and dead letters of workers.
// Their changes cause no event, so they are polled. The run of a workflow gets them too.

import { hasStatus } from "../api/server.js"
import { FailureReader, subscriptionsNear } from "../api/subscriptions.js"
import { count, duration, lasted, number, oneLine, toSecond } from "../lib/format.js"
import { members } from "../lib/json.js"
import { poll, sleep } from "../lib/tasks.js"
import { observe } from "../run/workflow/outlook.js"
import { div, h, render, span } from "../ui/dom.js"
import { link, streamLink } from "../ui/links.js"
import { icon, note, userText } from "../ui/parts.js"

/**
 * @typedef {import("../api/stream.js").Timer} Timer
 * @typedef {import("../api/subscriptions.js").Link} Link
 */

const TIMERS_EVERY_MS = 2000
const RETRIES_EVERY_MS = 3000
/** The further pause while the page sees no subscription. */
const WITHOUT_WORKERS_MS = 27_000
const SECOND_MS = 1000
const VALUE_LENGTH_MAX = 80
const REASON_LENGTH_MAX = 256
/** The idle timer that our libraries renew while a writer lives. */
const LIVENESS_ID = "alive"

export class TimerPanel {
  element = h("section", { class: "timers", "aria-label": "Timers", tabindex: 0 })
  /** @type {import("../api/stream.js").Timers | undefined} */
  #list
  #readAt = 0
  #isStale = false

  /** @param {import("./player.js").Player} player */
  constructor(player) {
    this.player = player
    player.log.addEventListener("replaced", () => (this.#list = undefined))
  }

  /** @param {AbortSignal} signal */
  watch(signal) {
    /** @param {unknown} error */
    const onError = (error) => {
      // The stream is gone, or the token may not read it.
      if (hasStatus(error, 400, 401, 403, 404, 410)) this.#list = undefined
      this.#isStale = true
    }
    poll(TIMERS_EVERY_MS, signal, () => this.#read(signal), onError)
    poll(SECOND_MS, signal, async () => this.draw(), reportError)
  }

  /** @param {AbortSignal} signal */
  async #read(signal) {
    const { log, stream } = this.player
    const isFinal = log.info?.isClosed && this.#list?.timers.length === 0
    if (isFinal) return
    this.#list = log.status === "ready" ? await stream.timers(signal) : undefined
    this.#readAt = performance.now()
    this.#isStale = false
    this.draw()
    redrawWorkflow(this.player)
  }

  draw() {
    const { log, reader, hasEnded } = this.player
    observe(reader.run, "timers", log.info?.isClosed ? undefined : this.#list)

    if (!this.#list || log.status !== "ready") return render(this.element)
    const { now, timers, incomplete } = this.#list
    const pending = log.info?.isClosed ? [] : timers
    const ageMs = performance.now() - this.#readAt
    const ordered = pending.toSorted((a, b) => Number(isLiveness(a)) - Number(isLiveness(b)))
    render(
      this.element,
      this.#isStale && pending.length > 0 && note(`The timers cannot be read. As of ${toSecond(now)}:`),
      ordered.map((timer) => timerLine(timer, timeLeft(timer.dueAt - now, ageMs), hasEnded)),
      incomplete && line("callout warn", "Timer ", userText(incomplete), " skipped a change that no longer fitted."),
    )
  }
}

/** @param {import("./player.js").Player} player */
function redrawWorkflow(player) {
  if (player.reader.run?.isWorkflow) player.dispatchEvent(new Event("change"))
}

/** @param {Timer} timer */
const isLiveness = ({ id, idleMs }) => id === LIVENESS_ID && idleMs !== undefined

/** @param {string} style @param {import("../ui/dom.js").Child[]} words */
const line = (style, ...words) => div(style, icon("clock"), span("", ...words))

/** @param {string} text */
const code = (text) => h("code", { title: oneLine(text, Infinity) }, h("bdi", {}, oneLine(text, VALUE_LENGTH_MAX)))

/**
 * Only the server can say that a timer is overdue: it may have fired since the last answer.
 * @param {number} leftMs At that answer. @param {number} ageMs Of that answer.
 */
function timeLeft(leftMs, ageMs) {
  if (leftMs < -SECOND_MS) return `overdue by ${lasted(-leftMs)}`
  return leftMs > ageMs ? `in ${lasted(leftMs - ageMs)}` : "due"
}

/** @param {Timer} timer @param {string} left @param {boolean} hasEnded */
function timerLine(timer, left, hasEnded) {
  const id = h("strong", {}, userText(timer.id))
  const time = `${toSecond(timer.dueAt)} (${left})`
  const outcome = [...effectsOf(timer), ...conditionOf(timer)]
  if (timer.idleMs !== undefined) {
    const rule = ` fires after ${lasted(timer.idleMs)} without an append or a renewal, not before ${time}.`
    if (isLiveness(timer)) return line("liveness muted", "Liveness check ", id, rule, outcome)
    return line("callout", "Timer ", id, rule, outcome)
  }
  if (hasEnded) return line("callout", "Timer ", id, ` fires at ${time}.`, outcome)
  return line("callout", "Waiting for ", id, ` until ${time}.`, outcome)
}

/** @param {Timer} timer */
function effectsOf({ data, attributes, closes }) {
  const effects = Array.from(members(attributes), ([key, value]) => {
    if (value === "null") return span("", "removes ", code(key))
    if (value[0] === "{") return span("", "merges ", code(value), " into ", code(key))
    return span("", "sets ", code(key), " to ", code(value))
  })
  if (data !== undefined) effects.unshift(span("", "appends ", code(data)))
  if (closes) effects.push(span("", "closes the stream"))
  return sentence(" Then the server ", effects)
}

/** @param {Timer} timer */
function conditionOf({ condition }) {
  const values = Array.from(members(condition), ([key, value]) => {
    return span("", code(key), " is ", value === "null" ? "absent" : code(value))
  })
  return sentence(" Only while ", values)
}

/** Nothing if there are no parts. @param {string} opening @param {HTMLElement[]} parts */
function sentence(opening, parts) {
  const last = parts.length - 1
  const words = parts.flatMap((part, index) => [index === last ? " and " : ", ", part])
  return parts.length > 0 ? [opening, ...words.slice(1), "."] : []
}

export class RetryPanel {
  element = h("section", { class: "retries", "aria-label": "Failures of workers", tabindex: 0 })
  /** @type {import("../api/subscriptions.js").Failures | undefined} */
  #failures
  #reader
  #isStale = false

  /** @param {import("./player.js").Player} player */
  constructor(player) {
    this.player = player
    this.#reader = new FailureReader(player.stream)
    player.log.addEventListener("replaced", () => (this.#failures = undefined))
  }

  /** @param {AbortSignal} signal */
  watch(signal) {
    const onError = () => {
      this.#isStale = true
      this.draw()
    }
    poll(RETRIES_EVERY_MS, signal, () => this.#read(signal), onError)
  }

  /** @param {AbortSignal} signal */
  async #read(signal) {
    const { stream, log } = this.player
    const subscriptions = await subscriptionsNear(stream, signal)
    this.#failures = await this.#reader.read(log.info?.tail ?? "", subscriptions, signal)
    this.#isStale = false
    this.draw()
    redrawWorkflow(this.player)

    if (subscriptions.length === 0) await sleep(WITHOUT_WORKERS_MS, signal)
  }

  draw() {
    const { log, reader, stream } = this.player
    const failures = log.status === "ready" ? this.#failures : undefined
    observe(reader.run, "failures", failures)

    const retries = failures?.retries.map((retry) => retryLine(retry, stream)) ?? []
    const letters = failures?.letters.map((dead) => letterLine(dead, stream)) ?? []
    const lines = [...retries, ...letters]
    render(this.element, this.#isStale && lines.length > 0 && note("The subscriptions cannot be read. This was their last state:"), lines)
  }
}

/** @param {string} bucket @param {string} id */
const workersLink = (bucket, id) => h("a", { href: link(bucket, "workers", { id }) }, userText(oneLine(id, 40)))

/** @param {import("../api/subscriptions.js").Retry} retry @param {import("../api/stream.js").Stream} stream */
function retryLine({ subscription, link: failing }, { server, bucket }) {
  const workers = workersLink(bucket, subscription.id)
  const attempts = attemptsOf(failing, subscription.dead_letter?.max_attempts)
  const next = nextAttemptOf(failing, server.now())

  const facts = h("p", {}, "Workers of ", workers, ` fail on an event. Failed attempts: ${attempts}. Next attempt: ${next}.`)
  return div("callout warn", icon("alert"), div("", facts, reasonOf(failing.reason)))
}

/** @param {import("../api/subscriptions.js").DeadEvent} dead @param {import("../api/stream.js").Stream} stream */
function letterLine({ subscription, letter }, stream) {
  const workers = workersLink(stream.bucket, subscription.id)
  const event = letter.next ? h("a", { href: streamLink(stream, { at: letter.next }) }, "an event") : "an event"
  const attempts = letter.attempts ? ` after ${count(letter.attempts, "attempt")}` : ""

  const facts = h("p", {}, "Workers of ", workers, " gave up on ", event, `${attempts}. It became a dead letter.`)
  return div("callout bad", icon("alert"), div("", facts, reasonOf(letter.reason)))
}

/** @param {Link} failing @param {number | undefined} attemptsMax */
export function attemptsOf({ attempts = 0 }, attemptsMax) {
  return attemptsMax ? `${number(attempts)} of ${number(attemptsMax)}` : number(attempts)
}

/** @param {Link} failing @param {number} now */
export function nextAttemptOf({ retry_at: retryAt = 0, holder }, now) {
  if (holder) return "running"
  return retryAt > now ? `in ${duration(retryAt - now)}` : "now"
}

/** The text of a worker. @param {string | undefined} reason */
export const reasonOf = (reason) => reason && h("bdi", { class: "failure-reason" }, oneLine(reason, REASON_LENGTH_MAX))
