// Reads subscriptions and their dead letters, and finds the failures of workers on one stream.

import { condition, fields, stringOf } from "../lib/json.js"
import { areRelated } from "../lib/offsets.js"
import { ignoreRefusal } from "./server.js"
import { Stream, recordsIn, timeOf } from "./stream.js"

/**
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
 * @property {DeadLetters} [dead_letters] absent if their number is unknown, and in a list
 * @property {{ count: number, last?: { stream: string, reason: string } }} [missed] work that was removed unhandled
 * @property {Backlog} [backlog] absent in a list, and in a description for one stream
 * @property {boolean} [has_backlog] whether streams beyond `streams` may have work
 * @property {number} [retrying_streams] also those that are not listed
 * @property {string} [retry_reason] of the stream with the most attempts
 * @property {number} [replaying] dead letters that wait to be handled again
 * @property {Link[]} [streams]
 *
 * @typedef {object} Link
 * @property {string} path
 * @property {string} acked_offset
 * @property {string} [holder]
 * @property {number} [attempts] the failed attempts on its next event
 * @property {number} [retry_at] the end of its pause
 * @property {string} [reason] why the last attempt has failed
 *
 * @typedef {object} DeadLetters Those that were not replayed.
 * @property {number} count
 * @property {boolean} [is_partial] whether there may be more
 * @property {{ stream: string, reason?: string }} [last]
 *
 * @typedef {object} Letter
 * @property {string} stream
 * @property {string | undefined} [reason]
 * @property {string | undefined} [offset] before its event
 * @property {string | undefined} [next] after its event
 * @property {number | undefined} [time] when it was written
 * @property {number} [attempts]
 * @property {boolean} [isReplayed] known only of a copy that an erasure has made
 *
 * @typedef {{ streams: number, age_seconds: number, is_estimate?: boolean }} Backlog
 * @typedef {{ subscription: Subscription, link: Link }} Retry
 * @typedef {{ subscription: Subscription, letter: Letter }} DeadEvent
 * @typedef {{ retries: Retry[], letters: DeadEvent[] }} Failures
 * @typedef {import("./server.js").Server} Server
 */

/** The page of a stream asks at most so many subscriptions about it. */
const ASKED_MAX = 8
/** So many of the newest dead letters are searched for those of a stream. Beyond them, only its last one is found. */
const LETTERS_SEARCHED_MAX = 50
/** The page of a stream neither waits for these requests nor asks for a token. */
const OPTIONAL = { isOptional: true, isRepeatable: false }

/** @param {string} bucket @param {string} [id] */
export const subscriptionsPath = (bucket, id) => `${encodeURIComponent(bucket)}/__ds/subscriptions${id ? `/${encodeURIComponent(id)}` : ""}`

/** Describes a subscription with its backlog and its pending streams. @param {string} bucket @param {string} id */
export const backlogRequest = (bucket, id) => ({ path: subscriptionsPath(bucket, id), query: { pending_only: "true" } })

/**
 * The subscriptions that the token can see, beginning with those whose patterns may match a stream. Others can link it by name.
 * @param {Stream} stream @param {AbortSignal} signal
 */
export async function subscriptionsNear({ server, bucket, name }, signal) {
  const page = await server.json({ path: subscriptionsPath(bucket), ...OPTIONAL }, signal).catch(ignoreRefusal)
  /** @type {Subscription[]} */
  const subscriptions = page?.subscriptions ?? []

  /** @param {Subscription} subscription */
  const rank = ({ pattern }) => Number(!pattern || !name.startsWith(pattern.replace(/[*%].*/, "")))
  return subscriptions.toSorted((a, b) => rank(a) - rank(b))
}

/** Where the next event of a stream fails. @param {Stream} stream @param {Subscription[]} subscriptions @param {AbortSignal} signal */
export async function retriesOf(stream, subscriptions, signal) {
  const retrying = subscriptions.filter((one) => one.retrying_streams)
  return retriesIn(await describeFor(stream, retrying, signal), stream.name)
}

/** The descriptions of subscriptions, with only this stream. @param {Stream} stream @param {Subscription[]} subscriptions @param {AbortSignal} signal */
async function describeFor({ server, bucket, name }, subscriptions, signal) {
  /** @type {Subscription[]} */
  const described = []

  for (const { id } of subscriptions.slice(0, ASKED_MAX)) {
    const request = { path: subscriptionsPath(bucket, id), query: { stream: name }, ...OPTIONAL }
    const subscription = await server.json(request, signal).catch(ignoreRefusal)
    if (subscription) described.push(subscription)
  }
  return described
}

/** @param {Subscription[]} described @param {string} name @returns {Retry[]} */
function retriesIn(described, name) {
  return described.flatMap((subscription) => {
    const link = subscription.streams?.find(({ path, attempts }) => path === name && attempts)
    return link ? [{ subscription, link }] : []
  })
}

/** Reads the retries and dead letters of one stream. Letters can be large, so it reads them again only when their count changes. */
export class FailureReader {
  /** By subscription. @type {Map<string, { version: string, letters: Letter[] }>} */
  #known = new Map()

  /** @param {Stream} stream */
  constructor(stream) {
    this.stream = stream
  }

  /** @param {string} tail @param {Subscription[]} subscriptions @param {AbortSignal} signal @returns {Promise<Failures>} */
  async read(tail, subscriptions, signal) {
    const suspects = subscriptions.filter((one) => one.retrying_streams || one.dead_letter)
    const described = await describeFor(this.stream, suspects, signal)

    /** @type {DeadEvent[]} */
    const letters = []
    for (const subscription of described) {
      for (const letter of await this.#lettersOf(subscription, signal)) {
        // An earlier stream may have had the name.
        if (!letter.next || areRelated(letter.next, tail)) letters.push({ subscription, letter })
      }
    }
    return { retries: retriesIn(described, this.stream.name), letters }
  }

  /** @param {Subscription} subscription @param {AbortSignal} signal */
  async #lettersOf(subscription, signal) {
    const { server, bucket, name } = this.stream
    const { id, dead_letters: dead } = subscription
    if (!dead?.count) {
      // After a replay, the same event can fail again with the same count and reason.
      this.#known.delete(id)
      return []
    }

    const version = JSON.stringify(dead)
    const known = this.#known.get(id)
    if (known?.version === version) return known.letters

    // A replay takes the oldest letters first, so the counted ones are the newest.
    const hasMany = dead.count > LETTERS_SEARCHED_MAX
    const newest = hasMany
      ? await lastLetters(server, bucket, subscription, 1, signal, name)
      : await lastLetters(server, bucket, subscription, dead.count, signal)
    // The token may not read the dead-letter stream.
    if (newest.length === 0 && dead.last) newest.push(dead.last)

    const letters = newest.filter((letter) => letter.stream === name && !letter.isReplayed).toReversed()
    this.#known.set(id, { version, letters })
    return letters
  }
}

/**
 * A dead letter of a stream, whether it was replayed or not.
 * @param {Stream} stream @param {string} tail @param {Subscription[]} subscriptions @param {AbortSignal} signal
 */
export async function letterOf({ server, bucket, name }, tail, subscriptions, signal) {
  for (const subscription of subscriptions.filter((one) => one.dead_letter).slice(0, ASKED_MAX)) {
    const [letter] = await lastLetters(server, bucket, subscription, 1, signal, name)
    // An earlier stream may have had the name.
    if (letter?.next && areRelated(letter.next, tail)) return { subscription, letter }
  }
  return undefined
}

/**
 * The last dead letters of a subscription, or of one of its streams, beginning with the newest. None if they cannot be read.
 * @param {Server} server @param {string} bucket @param {Subscription} subscription
 * @param {number} count @param {AbortSignal} signal @param {string} [name]
 * @returns {Promise<Letter[]>}
 */
export async function lastLetters(server, bucket, { id, dead_letter: deadLetter }, count, signal, name) {
  if (!deadLetter) return []

  const where = [condition(["subscription_id"], JSON.stringify(id))]
  if (name) where.push(condition(["stream"], JSON.stringify(name)))
  const query = { format: "records", last: count, where }
  const { path } = new Stream(server, bucket, deadLetter.stream)
  const reply = await server.send({ path, query, isOptional: true }, signal).catch(ignoreRefusal)

  const records = recordsIn(reply?.text ?? "")
  return records.toReversed().map((record) => {
    const letter = fields(record.get("data"))
    return {
      stream: stringOf(letter.get("stream")) ?? "",
      reason: stringOf(letter.get("reason")),
      offset: stringOf(letter.get("offset")),
      next: stringOf(letter.get("next")),
      time: timeOf(stringOf(record.get("time"))),
      attempts: Number(letter.get("attempts")),
      isReplayed: letter.get("replayed") === "true",
    }
  })
}
