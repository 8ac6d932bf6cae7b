// Reads the numbers, texts and values in which Yjs encodes its updates. Bytes that are not valid throw an error.

/** The deepest nesting of a value, as in the fold `yjs`. */
const DEPTH_MAX = 1000
/** @type {Record<number, string>} */
const LITERALS = { 127: "undefined", 126: "null", 121: "false", 120: "true" }
const TAG = { integer: 125, float32: 124, float64: 123, bigint: 122, text: 119, object: 118, array: 117, bytes: 116 }

const BASE64_DIGITS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
/** By the code of a character: its value in base64, or -1. */
const BASE64_VALUES = Int8Array.from({ length: 128 }, (_, code) => BASE64_DIGITS.indexOf(String.fromCharCode(code)))

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

export const invalid = () => new Error("not an update of Yjs")

export class Wire {
  #bytes
  #at = 0

  /** @param {string | Uint8Array} encoded A text is base64. */
  constructor(encoded) {
    this.#bytes = typeof encoded === "string" ? bytesOf(encoded) : encoded
  }

  byte() {
    const byte = this.#bytes[this.#at++]
    if (byte === undefined) throw invalid()
    return byte
  }

  /** A number in groups of seven bits, the lowest first. */
  number() {
    let number = 0
    for (let weight = 1; weight <= Number.MAX_SAFE_INTEGER; weight *= 128) {
      const byte = this.byte()
      number += (byte & 127) * weight
      if (byte < 128 && Number.isSafeInteger(number)) return number
    }
    throw invalid()
  }

  text() {
    const length = this.number()

    // Most updates are one keystroke, for which the decoder takes longer than all the rest.
    const isOneLetter = length === 1 && (this.#bytes[this.#at] ?? 128) < 128
    return isOneLetter ? String.fromCharCode(this.byte()) : decoder.decode(this.#take(length))
  }

  /** Passes over bytes, and says how many they were. */
  binary() {
    return `(${this.#take(this.number()).length} bytes)`
  }

  /** A count, and so many elements. @template T @param {() => T} read */
  list(read) {
    const elements = []
    for (let left = this.number(); left > 0; left--) elements.push(read())
    return elements
  }

  /** A value of any type, written like JSON. @returns {string} */
  value(depth = 0) {
    if (depth > DEPTH_MAX) throw invalid()

    const tag = this.byte()
    switch (tag) {
      case TAG.integer:
        return String(this.#integer())
      case TAG.float32:
        return String(this.#view(4).getFloat32(0))
      case TAG.float64:
        return String(this.#view(8).getFloat64(0))
      case TAG.bigint:
        return String(this.#view(8).getBigInt64(0))
      case TAG.text:
        return JSON.stringify(this.text())
      case TAG.object:
        return `{${this.list(() => `${JSON.stringify(this.text())}:${this.value(depth + 1)}`)}}`
      case TAG.array:
        return `[${this.list(() => this.value(depth + 1))}]`
      case TAG.bytes:
        return this.binary()
    }

    const literal = LITERALS[tag]
    if (!literal) throw invalid()
    return literal
  }

  /** The first byte has the sign, and the lowest six bits. */
  #integer() {
    const first = this.byte()
    const higher = first < 128 ? 0 : this.number()
    const magnitude = higher * 64 + (first & 63)
    return first & 64 ? -magnitude : magnitude
  }

  /** @param {number} length */
  #view(length) {
    return new DataView(this.#take(length).slice().buffer)
  }

  /** @param {number} length */
  #take(length) {
    const start = this.#at
    this.#at += length
    if (this.#at > this.#bytes.length) throw invalid()
    return this.#bytes.subarray(start, this.#at)
  }
}

/** With `atob`, this step would take a third of the time that 100,000 keystrokes need. @param {string} base64 */
function bytesOf(base64) {
  let length = base64.length
  while (base64[length - 1] === "=") length -= 1

  const bytes = new Uint8Array((length * 3) >> 2)
  let bits = 0
  for (let at = 0; at < length; at++) {
    const value = BASE64_VALUES[base64.charCodeAt(at)] ?? -1
    if (value < 0) throw invalid()
    bits = (bits << 6) | value

    // Of four digits, each but the first completes a byte.
    const place = at % 4
    if (place > 0) bytes[(at * 3) >> 2] = bits >> (6 - 2 * place)
  }
  return bytes
}
