// Turns messages into the content of an append, and refuses those that the server would refuse. Sends nothing.

import { byteLength, isJson, isText } from "../transport/content.js"
import { UrsulaError } from "../transport/errors.js"
import { toJson } from "../transport/json.js"

/** Messages that are stored together: JSON values with commas between them, text, or bytes. */
export interface Part {
  content: string | Uint8Array
  /** The number of messages. */
  count: number
}

/** The largest batch or shared request, unless one append is larger. Proxies often limit bodies to 1 MB. */
export const REQUEST_BYTES_MAX = 512 << 10
/** The deepest nesting of a message. */
const LEVELS_MAX = 126
/** The largest append of the server. */
export const APPEND_BYTES_MAX = 16 << 20

/** The encoder for a type of stream. */
export class Encoder {
  readonly isJson: boolean
  /** Whether an append can contain several messages. Readers get bytes whole only if each message is an append. */
  readonly joins: boolean

  constructor(
    readonly type: string,
    private readonly bigInts: boolean | undefined,
  ) {
    this.isJson = isJson(type)
    this.joins = this.isJson || isText(type)
  }

  one(message: unknown): Part {
    return { content: checkSize(this.#encode(message), this.isJson), count: 1 }
  }

  many(messages: Iterable<unknown>): Part {
    if (typeof messages === "string") throw new TypeError("pass a list of messages, not a string")
    const all = [...messages]
    if (!this.joins && all.length > 1) throw new TypeError(`an append of ${this.type} holds one message, not several`)
    if (all.length === 1) return this.one(all[0])
    const content = all.map((message) => this.#encode(message)).join(this.isJson ? "," : "")
    return { content: checkSize(content, this.isJson), count: all.length }
  }

  /** The body of a request, if there is any content. */
  body(contents: Part["content"][]): string | Uint8Array | undefined {
    if (!contents[0]?.length) return undefined
    if (this.isJson) return `[${contents.length === 1 ? contents[0] : contents.join(",")}]`
    return this.joins ? contents.join("") : contents[0]
  }

  #encode(message: unknown): string | Uint8Array {
    if (!this.joins) return encodeBytes(message)
    if (this.isJson) return checkLevels(toJson(message, this.bigInts))
    if (typeof message !== "string") throw new TypeError("a text stream stores strings")
    if (/\p{Cs}/u.test(message)) throw new TypeError("UTF-8 cannot store half of a surrogate pair: append whole characters")
    return message
  }
}

function checkLevels(json: string): string {
  // The server would refuse the whole batch.
  if (json.length > 2 * LEVELS_MAX && levels(json) > LEVELS_MAX) {
    throw new RangeError(`a message has at most ${LEVELS_MAX} levels`)
  }
  return json
}

/** The depth of arrays and objects in JSON. */
function levels(json: string): number {
  let [depth, deepest, isText] = [0, 0, false]
  for (let at = 0; at < json.length; at += 1) {
    const code = json.charCodeAt(at)
    // One bit differs between brackets and braces.
    const bracket = code | 0x20
    if (code === 0x5c) at += 1
    else if (code === 0x22) isText = !isText
    else if (!isText && bracket === 0x7b) deepest = Math.max(deepest, (depth += 1))
    else if (!isText && bracket === 0x7d) depth -= 1
  }
  return deepest
}

function encodeBytes(message: unknown): Uint8Array {
  const isBytes = message instanceof Uint8Array || message instanceof ArrayBuffer
  if (!isBytes && typeof message !== "string") throw new TypeError("this stream stores bytes: an Uint8Array")
  // A copy, because the caller may use its buffer again.
  return isBytes ? new Uint8Array(message).slice() : new TextEncoder().encode(message)
}

function checkSize<C extends string | Uint8Array>(content: C, hasBrackets: boolean): C {
  // A character has up to three bytes.
  if (content.length * (typeof content === "string" ? 3 : 1) < APPEND_BYTES_MAX) return content
  const bytes = byteLength(content) + (hasBrackets ? 2 : 0)
  if (bytes <= APPEND_BYTES_MAX) return content
  throw new UrsulaError("body_too_large", `an append has at most 16 MiB, not ${bytes} bytes`, { status: 413 })
}
