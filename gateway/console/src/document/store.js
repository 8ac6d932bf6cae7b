// All items that a document ever had, in the order that Yjs gives them. A deleted item keeps its place and its content.
//
// Two items never change their order. So each version is this one order, without the items that it does not have.
//
// Yjs itself would need a bundle, and does not record which update deleted what.

import { Item, NEVER } from "./update.js"

/**
 * @typedef {import("./update.js").Id} Id
 * @typedef {import("./update.js").Range} Range
 * @typedef {import("./update.js").Shared} Shared
 */

/** Items and characters bound the memory. Steps bound the time, which many insertions at one place would make quadratic. */
export const LIMITS = { items: 1_000_000, characters: 8_000_000, steps: 50_000_000 }
/** Moving so many elements of an array takes about as long as one step. */
const MOVES_PER_STEP = 64

export class LimitError extends Error {}

export class Store {
  /** @type {Map<string, Shared>} */
  roots = new Map()
  /** The version to which changes belong. */
  version = 0
  /** The items of each client by their clocks, without gaps. @type {Map<number, Item[]>} */
  #clients = new Map()
  #left

  constructor(limits = LIMITS) {
    this.#left = { ...limits }
  }

  /** @param {keyof typeof LIMITS} resource @param {number} amount */
  spend(resource, amount) {
    this.#left[resource] -= amount
    if (this.#left[resource] < 0) throw new LimitError(resource)
  }

  /** Accounts for an insertion into an array. @param {number} moved */
  spendMoves(moved) {
    this.spend("steps", Math.floor(moved / MOVES_PER_STEP))
  }

  /** The first clock of a client that the store lacks. @param {number} client */
  nextClock(client) {
    const last = this.#clients.get(client)?.at(-1)
    return last ? last.clock + last.length : 0
  }

  /** Adds what is new of an item. The store must have the earlier clocks of its client, and all items that it names. @param {Item} whole */
  insert(whole) {
    const known = this.nextClock(whole.client) - whole.clock
    if (known >= whole.length) return
    const item = known > 0 ? this.#split(whole, known) : whole

    item.insertedAt = this.version
    if (item.content === undefined) item.deletedAt = this.version
    this.#place(item)

    const items = this.#clients.get(item.client)
    if (items) items.push(item)
    else this.#clients.set(item.client, [item])
  }

  /** The store must have the whole range. @param {Range} range */
  delete({ client, clock, length }) {
    const items = this.#clients.get(client) ?? []
    const first = this.#cutBefore(client, clock)
    const end = this.#cutBefore(client, clock + length)

    this.spend("steps", end - first)
    for (const item of items.slice(first, end)) this.#markDeleted(item)
  }

  /** @param {Item} item */
  #markDeleted(item) {
    item.deletedAt = Math.min(item.deletedAt, this.version)
  }

  /** Links an item into the list of its parent. @param {Item} item */
  #place(item) {
    const { origin, rightOrigin } = item
    const left = origin && this.#endingWith(origin)
    const right = rightOrigin && this.#beginningWith(rightOrigin)

    const neighbour = left ?? right
    if (neighbour) item.key = neighbour.key
    const parent = neighbour ? neighbour.parent : this.#ownerOf(item)
    if (!parent || (right && !right.parent)) return
    item.parent = parent

    const first = parent.lists.get(item.key)
    const previous = this.#passConcurrent(item, left ? left.next : first, right) ?? left
    item.next = previous ? previous.next : first
    if (previous) previous.next = item
    else parent.lists.set(item.key, item)

    // The last value of a key replaces the others.
    if (item.key === undefined) return
    if (item.next) this.#markDeleted(item)
    else if (previous) this.#markDeleted(previous)
  }

  /**
   * Of the items that others have inserted between the two origins of an item, the last one that precedes it.
   * Items with the same origin are ordered by their clients, and each stays together with what was inserted after it.
   * @param {Item} item @param {Item | undefined} first @param {Item | undefined} end
   */
  #passConcurrent(item, first, end) {
    if (first === end) return undefined

    /** @type {Map<Item | undefined, number>} */
    const ranks = new Map()
    let previous
    for (let other = first; other && other !== end; other = other.next) {
      this.spend("steps", 8)
      ranks.set(other, ranks.size)

      if (isSame(other.origin, item.origin)) {
        if (other.client < item.client) previous = other
        else if (isSame(other.rightOrigin, item.rightOrigin)) break
        continue
      }

      const rankOfOrigin = ranks.get(other.origin && this.#containing(other.origin))
      if (rankOfOrigin === undefined) break
      if (rankOfOrigin <= (ranks.get(previous) ?? -1)) previous = other
    }
    return previous
  }

  /** @param {Item} item @returns {Shared | undefined} */
  #ownerOf({ owner }) {
    if (typeof owner !== "string") return owner && sharedIn(this.#containing(owner)?.content)

    if (!this.roots.has(owner)) this.roots.set(owner, { kind: "root", name: owner, lists: new Map() })
    return this.roots.get(owner)
  }

  /** @param {Id} id */
  #containing({ client, clock }) {
    const items = this.#clients.get(client) ?? []
    return items[countUpTo(items, clock) - 1]
  }

  /** @param {Id} id */
  #endingWith({ client, clock }) {
    return this.#clients.get(client)?.[this.#cutBefore(client, clock + 1) - 1]
  }

  /** @param {Id} id */
  #beginningWith({ client, clock }) {
    return this.#clients.get(client)?.[this.#cutBefore(client, clock)]
  }

  /** Makes a clock the boundary between two items, and returns how many precede it. @param {number} client @param {number} clock */
  #cutBefore(client, clock) {
    const items = this.#clients.get(client) ?? []
    const count = countUpTo(items, clock - 1)
    const item = items[count - 1]
    if (!item || item.clock + item.length <= clock) return count

    this.spendMoves(items.length - count)
    items.splice(count, 0, this.#split(item, clock - item.clock))
    return count
  }

  /** Shortens an item to a length, and returns the rest. @param {Item} item @param {number} length */
  #split(item, length) {
    const { client, clock, content } = item
    this.spend("items", 1)

    const rest = Object.assign(new Item(client, clock), item)
    rest.clock += length
    rest.length -= length
    rest.origin = { client, clock: rest.clock - 1 }
    item.length = length
    item.next = rest

    if (Array.isArray(content)) this.spendMoves(content.length)
    if (typeof content === "string" || Array.isArray(content)) {
      item.content = content.slice(0, length)
      rest.content = content.slice(length)
    }

    const cutsPair = typeof content === "string" && (content.codePointAt(length - 1) ?? 0) > 0xffff
    item.endCutAt = cutsPair ? this.version : NEVER
    rest.startCutAt = item.endCutAt
    return rest
  }
}

/** @param {import("./update.js").Content} content */
export const sharedIn = (content) => (typeof content === "object" && "lists" in content ? content : undefined)

/** How many of these items, which are sorted, begin at or before a clock. @param {Id[]} items @param {number} clock */
export function countUpTo(items, clock) {
  // A keystroke usually follows the last one of its client.
  if ((items.at(-1)?.clock ?? 0) <= clock) return items.length

  let low = 0
  let high = items.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((items[middle]?.clock ?? 0) <= clock) low = middle + 1
    else high = middle
  }
  return low
}

/** @param {Id | undefined} a @param {Id | undefined} b */
const isSame = (a, b) => a?.client === b?.client && a?.clock === b?.clock
