// Decodes what editors store: an update of Yjs in version 1, or their presence. It does not order anything.

import { isJson } from "../lib/json.js"
import { Wire, invalid } from "./wire.js"

/**
 * @typedef {{ client: number, clock: number }} Id Each client of Yjs numbers what it inserts.
 * @typedef {Id & { length: number }} Range
 * @typedef {{ items: Item[], deletions: Range[] }} Update
 *
 * @typedef {object} Shared A shared type of Yjs: a text, a map, an array or a node of XML.
 * @property {(typeof SHARED_KINDS)[number] | "root"} kind No update says of which kind a root is.
 * @property {string} name Of an element or a root.
 * @property {Map<string | undefined, Item>} lists The first item of the values of each key, and without a key, that of the sequence.
 *
 * @typedef {{ mark: string, value: string }} Format Applies to the text that follows. The value `null` ends the mark.
 * @typedef {string | string[] | Format | Shared | undefined} Content Text, values written like JSON, or nothing if it was discarded.
 */

/** The version of what has not happened. A small integer needs less memory than `Infinity`. */
export const NEVER = 2 ** 30 - 1

const SHARED_KINDS = /** @type {const} */ (["array", "map", "text", "element", "fragment", "hook", "xmlText"])
const KIND = { collected: 0, deleted: 1, json: 2, binary: 3, text: 4, embed: 5, format: 6, shared: 7, any: 8, subdocument: 9, skip: 10 }
const BITS = { kind: 31, hasKey: 32, hasRightOrigin: 64, hasOrigin: 128 }

/** Consecutive insertions of one client. An update gives it the first fields, and the store all from `parent` on. */
export class Item {
  length = 1
  /** @type {Content} */
  content
  /** Its left neighbour when it was inserted. @type {Id | undefined} */
  origin
  /** @type {Id | undefined} */
  rightOrigin
  /** Without neighbours: the name of its root, or the item that has its shared type. @type {string | Id | undefined} */
  owner
  /** @type {string | undefined} */
  key

  /** Missing if the item was discarded together with its place. @type {Shared | undefined} */
  parent
  /** @type {Item | undefined} */
  next
  insertedAt = NEVER
  deletedAt = NEVER
  /** The version that has cut a surrogate pair at its first code unit. */
  startCutAt = NEVER
  endCutAt = NEVER

  /** @param {number} client @param {number} clock */
  constructor(client, clock) {
    this.client = client
    this.clock = clock
  }
}

/** Nothing if the update is damaged. @param {string | Uint8Array} encoded A text is base64. @returns {Update | undefined} */
export function readUpdate(encoded) {
  try {
    const wire = new Wire(encoded)
    return { items: readItems(wire), deletions: readDeletions(wire) }
  } catch {
    return undefined
  }
}

/** The editor whose presence this is, or nothing if it is damaged. @param {string} base64 */
export function readPresence(base64) {
  try {
    const wire = new Wire(base64)
    const [editor] = wire.list(() => ({ id: readId(wire), state: JSON.parse(wire.text()) }))
    if (!editor) return undefined

    const name = editor.state?.user?.name ?? editor.state?.name
    return { name: typeof name === "string" ? name : `editor ${editor.id.client}`, hasLeft: editor.state === null }
  } catch {
    return undefined
  }
}

/** @param {Wire} wire */
function readItems(wire) {
  const items = []
  for (let clients = wire.number(); clients > 0; clients--) {
    const count = wire.number()
    let { client, clock } = readId(wire)

    for (let index = 0; index < count; index++) {
      const item = new Item(client, clock)
      const header = wire.byte()
      readItem(wire, header, item)

      clock += item.length
      if (!Number.isSafeInteger(clock)) throw invalid()
      if ((header & BITS.kind) !== KIND.skip && item.length > 0) items.push(item)
    }
  }
  return items
}

/** @param {Wire} wire @param {number} header @param {Item} item */
function readItem(wire, header, item) {
  const kind = header & BITS.kind
  if (kind !== KIND.collected && kind !== KIND.skip) readPlace(wire, header, item)

  if (kind === KIND.collected || kind === KIND.skip || kind === KIND.deleted) {
    item.length = wire.number()
    return
  }

  const content = readContent(wire, kind)
  item.content = content
  if (typeof content === "string" || Array.isArray(content)) item.length = content.length
}

/** @param {Wire} wire @param {number} header @param {Item} item */
function readPlace(wire, header, item) {
  if (header & BITS.hasOrigin) item.origin = readId(wire)
  if (header & BITS.hasRightOrigin) item.rightOrigin = readId(wire)
  if (item.origin || item.rightOrigin) return

  const isInRoot = wire.number() === 1
  item.owner = isInRoot ? wire.text() : readId(wire)
  if (header & BITS.hasKey) item.key = wire.text()
}

/** @param {Wire} wire @param {number} kind @returns {Content} */
function readContent(wire, kind) {
  switch (kind) {
    case KIND.text:
      return wire.text()
    case KIND.any:
      return wire.list(() => wire.value())
    case KIND.json:
      return wire.list(() => wire.text())
    case KIND.binary:
      return [wire.binary()]
    case KIND.embed:
      return [readJson(wire)]
    case KIND.format:
      return { mark: wire.text(), value: readJson(wire) }
    case KIND.shared:
      return readShared(wire)
    case KIND.subdocument: {
      const id = wire.text()
      wire.value()
      return [`(document ${id})`]
    }
  }
  throw invalid()
}

/** @param {Wire} wire @returns {Shared} */
function readShared(wire) {
  const kind = SHARED_KINDS[wire.number()]
  if (!kind) throw invalid()

  const name = kind === "element" || kind === "hook" ? wire.text() : ""
  return { kind, name, lists: new Map() }
}

/** @param {Wire} wire */
function readJson(wire) {
  const text = wire.text()
  if (!isJson(text)) throw invalid()
  return text
}

/** @param {Wire} wire */
function readDeletions(wire) {
  const deletions = []
  for (let clients = wire.number(); clients > 0; clients--) {
    const client = wire.number()
    for (let left = wire.number(); left > 0; left--) deletions.push({ client, clock: wire.number(), length: wire.number() })
  }
  return deletions
}

/** @param {Wire} wire @returns {Id} */
const readId = (wire) => ({ client: wire.number(), clock: wire.number() })
