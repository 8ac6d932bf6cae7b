// The parts of a conversation, and how formats add to them. Pure.

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {object} Turn
 * @property {"message" | "reasoning" | "tool" | "error" | "note"} kind
 * @property {string} title The role of a message, or the name of a tool.
 * @property {string} text The text, or the arguments of a tool.
 * @property {string | undefined} result
 * @property {boolean} isFailed
 * @property {boolean} isOpen More of it is expected.
 * @property {boolean} isCut Its first events are not loaded.
 * @property {Entry} first
 * @property {Entry} last
 */

export class Turns {
  /** In the order of their first events. @type {Turn[]} */
  list = []
  /** @type {Map<string, Turn>} */
  #byId = new Map()
  /** @type {Map<Turn["kind"], string>} */
  #lastIds = new Map()
  /** The ids of messages, which some formats store twice: as deltas, and whole. @type {Set<string>} */
  messages = new Set()

  /** @param {Entry} entry @param {Turn["kind"]} kind @param {string} title @param {string} text */
  add(entry, kind, title, text = "") {
    /** @type {Turn} */
    const turn = {
      kind,
      title,
      text,
      result: undefined,
      isFailed: kind === "error",
      isOpen: false,
      isCut: false,
      first: entry,
      last: entry,
    }
    this.list.push(turn)
    return turn
  }

  /**
   * Begins a turn that later events name by an id. Formats use ids again.
   * @param {Entry} entry
   * @param {Turn["kind"]} kind
   * @param {string} id
   * @param {string} title
   */
  begin(entry, kind, id, title) {
    const turn = this.add(entry, kind, title)
    turn.isOpen = true
    this.#byId.set(`${kind} ${id}`, turn)
    this.#lastIds.set(kind, id)
    return turn
  }

  /**
   * The turn with an id. It begins here if its first events are not loaded.
   * @param {Entry} entry
   * @param {Turn["kind"]} kind
   * @param {string} id
   * @param {string} title
   */
  extend(entry, kind, id, title) {
    const turn = this.#byId.get(`${kind} ${id}`) ?? Object.assign(this.begin(entry, kind, id, title), { isCut: true })
    turn.last = entry
    return turn
  }

  /** The id of the newest turn of a kind. @param {Turn["kind"]} kind */
  lastId(kind) {
    return this.#lastIds.get(kind) ?? ""
  }

  /** @param {Entry} entry @param {string} id @param {string} result @param {boolean} isFailed */
  finishTool(entry, id, result, isFailed) {
    Object.assign(this.extend(entry, "tool", id, "tool"), { result, isFailed, isOpen: false })
  }

  /** A run has ended, so nothing more is expected. */
  closeAll() {
    for (const turn of this.#byId.values()) turn.isOpen = false
  }
}
