// Reads MessagePack as LangGraph writes it, and replaces texts in it. Invalid input throws a `RangeError`.

import { join } from "./format.js"
import { largeNumber } from "./json.js"

/** @typedef {{ kind: "value" | "text" | "bytes" | "array" | "map" | "extension", value: any, start: number }} Head */

/** The bytes of the length, and the kind, from the tags 0xc4 and 0xd9 on. */
const SIZED = /** @type {const} */ ([
  [1, "bytes"],
  [2, "bytes"],
  [4, "bytes"],
  [1, "extension"],
  [2, "extension"],
  [4, "extension"],
])
const COUNTED = /** @type {const} */ ([
  [1, "text"],
  [2, "text"],
  [4, "text"],
  [2, "array"],
  [4, "array"],
  [2, "map"],
  [4, "map"],
])

/**
 * The head of a value: the value itself or its length, and where its content starts.
 * @param {Uint8Array} bytes @param {number} at @returns {Head}
 */
function headAt(bytes, at) {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  const tag = view.getUint8(at++)
  /** @param {number} size */
  const unsigned = (size) => bytes.subarray(at, at + size).reduce((sum, byte) => (sum << 8n) + BigInt(byte), 0n)
  const [size, kind] = SIZED[tag - 0xc4] ?? COUNTED[tag - 0xd9] ?? []
  if (size && kind) return { kind, value: Number(unsigned(size)), start: at + size + Number(kind === "extension") }
  if (tag < 0x80 || tag >= 0xe0) return { kind: "value", value: (tag << 24) >> 24, start: at }
  if (tag < 0xc0) return { kind: tag < 0x90 ? "map" : tag < 0xa0 ? "array" : "text", value: tag & (tag < 0xa0 ? 15 : 31), start: at }
  if (tag < 0xc4) return { kind: "value", value: tag < 0xc2 ? null : tag === 0xc3, start: at }
  if (tag < 0xcc) return { kind: "value", value: tag === 0xca ? view.getFloat32(at) : view.getFloat64(at), start: at + (tag - 0xc9) * 4 }
  if (tag >= 0xd4) return { kind: "extension", value: 1 << (tag - 0xd4), start: at + 1 }
  const width = 1 << (tag & 3)
  return { kind: "value", value: largeNumber(tag < 0xd0 ? unsigned(width) : BigInt.asIntN(width * 8, unsigned(width))), start: at + width }
}

/** A value, and the position after it. @param {Uint8Array} bytes @param {number} at @returns {[any, number]} */
export function unpack(bytes, at = 0) {
  const { kind, value, start } = headAt(bytes, at)
  if (kind === "value") return [value, start]
  if (kind === "text") return [new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes.subarray(start, start + value)), start + value]
  if (kind === "bytes") return [`(${value} bytes)`, start + value]
  if (kind === "extension") return [objectOf(unpack(bytes, start)[0], bytes[start - 1] ?? 0), start + value]
  /** @type {any[]} */
  const all = []
  for (at = start; all.length < value * (kind === "map" ? 2 : 1);) [all[all.length], at] = unpack(bytes, at)
  return [kind === "map" ? Object.fromEntries(all.flatMap((key, index, all) => (index % 2 ? [] : [[key, all[index + 1]]]))) : all, at]
}

/**
 * An object of Python is its module, its class, and its value or members. Empty members are left out.
 * @param {any} content @param {number} type
 */
function objectOf(content, type) {
  if (type > 5) return content
  const isSet = (/** @type {any} */ value) => value !== null && (typeof value !== "object" || Object.keys(value).length > 0)
  return type === 2 || type > 3 ? Object.fromEntries(Object.entries(content[2]).filter(([, value]) => isSet(value))) : content[2]
}

/**
 * The same value with another text in the content of the message that has an id. Nothing if it has no such text.
 * @param {Uint8Array} bytes @param {string} id @param {string} before @param {string} after
 */
export function withMessage(bytes, id, before, after) {
  let count = 0
  /** @param {number} tag @param {number} length @param {number[]} more */
  const head = (tag, length, ...more) => Uint8Array.of(tag, length >>> 24, length >>> 16, length >>> 8, length, ...more)
  /** @param {number} at @param {"outside" | "message" | "content"} where @param {Uint8Array[]} out @returns {number} */
  const copy = (at, where, out) => {
    const { kind, value, start } = headAt(bytes, at)
    if (kind === "extension" && bytes[start - 1] !== 6) {
      /** @type {Uint8Array[]} */
      const inner = []
      copy(start, where, inner)
      const content = join(inner)
      out.push(head(0xc9, content.length, bytes[start - 1] ?? 0), content)
      return start + value
    }
    if (kind !== "map" && kind !== "array") {
      const end = kind === "value" ? start : start + value
      const text = where === "content" && kind === "text" && unpack(bytes, at)[0] === before && new TextEncoder().encode(after)
      out.push(...(text ? [head(0xdb, text.length), text] : [bytes.subarray(at, end)]))
      count += Number(!!text)
      return end
    }
    const isMessage = kind === "map" && where === "outside" && unpack(bytes, at)[0].id === id
    out.push(bytes.subarray(at, (at = start)))
    for (let index = 0; index < value; index++) {
      const key = kind === "map" ? unpack(bytes, at)[0] : "text"
      if (kind === "map") at = copy(at, "message", out)
      const isContent = isMessage ? key === "content" : where === "content" && key === "text"
      at = copy(at, isContent ? "content" : isMessage || where !== "outside" ? "message" : "outside", out)
    }
    return at
  }
  /** @type {Uint8Array[]} */
  const out = []
  copy(0, "outside", out)
  return count > 0 ? join(out) : undefined
}
