// The versions of a document: number 0 is empty, and each update adds one. Pure.
//
// Updates can arrive twice and in any order. As in Yjs, what builds on a missing update waits, and belongs to the version of that one.

import { LimitError, Store, countUpTo } from "./store.js"

/**
 * @typedef {import("./update.js").Item} Item
 * @typedef {import("./update.js").Range} Range
 * @typedef {{ items: Item[], done: number, deletions: Range[], dependents: Set<Backlog> }} Backlog
 *   What waits of one client. Its items are sorted by their clocks, and `dependents` wait for its next ones.
 */

export class History {
  /** The number of the last version. */
  latest = 0
  /** The versions whose updates could not be decoded. They change nothing. @type {Set<number>} */
  damaged = new Set()
  /** The versions whose updates had to wait. @type {Set<number>} */
  delayed = new Set()
  /** How many items and deletions wait now. */
  waiting = 0
  /** Whether a limit was reached. Then no version is added any more. */
  isFull = false
  /** @type {Map<number, Backlog>} */
  #backlogs = new Map()
  #store

  /** @param {typeof import("./store.js").LIMITS} [limits] */
  constructor(limits) {
    this.#store = new Store(limits)
    this.roots = this.#store.roots
  }

  /** @param {import("./update.js").Update | undefined} update Missing if it is damaged. */
  add(update) {
    if (this.isFull) return
    const version = this.latest + 1
    const waitingBefore = this.waiting

    this.#store.version = version
    try {
      this.#store.spend("items", update?.items.length || 1)
      if (update) this.#apply(update)
      else this.damaged.add(version)
    } catch (error) {
      if (!(error instanceof LimitError)) throw error
      this.isFull = true
      return
    }

    if (this.waiting > waitingBefore) this.delayed.add(version)
    this.latest = version
  }

  /** @param {import("./update.js").Update} update */
  #apply({ items, deletions }) {
    /** A loop over a set also visits what is added meanwhile. @type {Set<Backlog>} */
    const due = new Set()
    for (const item of items) due.add(this.#enqueue(item))

    for (const backlog of due) {
      due.delete(backlog)
      if (!this.#insertReady(backlog)) continue

      for (const dependent of backlog.dependents) due.add(dependent)
      backlog.dependents.clear()

      this.waiting -= backlog.deletions.length
      for (const range of backlog.deletions.splice(0)) this.#delete(range)
    }

    for (const range of deletions) this.#delete(range)
  }

  /** @param {Item} item */
  #enqueue(item) {
    const { content } = item
    if (typeof content === "string") this.#store.spend("characters", content.length)
    if (Array.isArray(content)) this.#store.spend("items", content.length - 1)

    const backlog = this.#backlogOf(item.client)
    const index = Math.max(backlog.done, countUpTo(backlog.items, item.clock))
    this.#store.spendMoves(backlog.items.length - index)
    backlog.items.splice(index, 0, item)
    this.waiting += 1
    return backlog
  }

  /** Inserts the items of a client up to the first that must wait. Returns whether there were any. @param {Backlog} backlog */
  #insertReady(backlog) {
    const { items, done } = backlog
    this.#store.spend("steps", 1)

    for (let item = items[done]; item; item = items[backlog.done]) {
      if (item.clock > this.#store.nextClock(item.client)) break

      const missing = this.#missingFor(item)
      if (missing) {
        this.#backlogOf(missing.client).dependents.add(backlog)
        break
      }

      this.#store.insert(item)
      backlog.done += 1
    }

    const inserted = backlog.done - done
    this.waiting -= inserted
    if (backlog.done === items.length) {
      backlog.items = []
      backlog.done = 0
    }
    return inserted > 0
  }

  /** An item that this one names, and that the store lacks. @param {Item} item */
  #missingFor({ origin, rightOrigin, owner }) {
    for (const id of [origin, rightOrigin, owner]) {
      if (typeof id === "object" && id.clock >= this.#store.nextClock(id.client)) return id
    }
    return undefined
  }

  /** Deletes the part of a range that the store has. The rest waits. @param {Range} range */
  #delete({ client, clock, length }) {
    this.#store.spend("steps", 1)

    const known = Math.max(0, Math.min(length, this.#store.nextClock(client) - clock))
    if (known > 0) this.#store.delete({ client, clock, length: known })
    if (known === length) return

    this.#store.spend("steps", 32)
    this.#backlogOf(client).deletions.push({ client, clock: clock + known, length: length - known })
    this.waiting += 1
  }

  /** @param {number} client */
  #backlogOf(client) {
    let backlog = this.#backlogs.get(client)
    if (!backlog) {
      backlog = { items: [], done: 0, deletions: [], dependents: new Set() }
      this.#backlogs.set(client, backlog)
    }
    return backlog
  }
}
