// What the modules for agent frameworks share: ids, names, titles, and the way to a client. It imports no framework.
// clients/testing/vectors/run_names.json tests the names and titles, which are the same in Python.

import { ursula } from "../client.js"
import type { Ursula } from "../client.js"
import type { Stream } from "../stream.js"
import { JSON_TYPE } from "../transport/content.js"
import { sources } from "../transport/sources.js"
import { Encoder } from "../write/encode.js"
import type { StreamOptions } from "../write/settings.js"
import { sha256 } from "./sha256.js"

/** The URL of a server or of a bucket, or a client. */
export type Client = string | URL | Ursula
/** The id of a conversation. A number, or an object such as a UUID, stands for its text. */
export type Id = string | number | bigint | object
export type Status = "running" | "done" | "failed" | "stopped"

/** Three segments and a prefix fit into the 1,024 bytes of a name. */
const SEGMENT_BYTES_MAX = 255
const SHORTENED_BYTES = 128
const TITLE_LENGTH_MAX = 80
const RESERVED = [".", "..", "__ds", "bootstrap", "snapshot", "state"]

export function clientOf(client: Client): Ursula {
  if (typeof client === "string" || client instanceof URL) return ursula(client)
  if (typeof client?.stream !== "function") throw new TypeError("expected the URL of a server, or a client from `ursula()`")
  return client
}

/** The stream of a conversation. Frameworks pass their messages to `JSON.stringify`, so they have no `bigint`. */
export function streamOf<T, S>(client: Ursula, name: string, options?: StreamOptions): Stream<T, S> {
  const stream = client.stream<T, S>(name, options)
  Object.assign(sources.get(stream)!, { bigInts: false, encoder: new Encoder(JSON_TYPE, false) })
  return stream
}

/** The text of an id. Nothing for a value whose text other values have too, such as `null`, `{}` or a number that may be rounded. */
export function idTextOrNothing(id: unknown): string | undefined {
  if (typeof id === "string" || typeof id === "bigint") return String(id)
  if (typeof id === "number") return Math.abs(id) <= Number.MAX_SAFE_INTEGER ? String(id) : undefined
  if (typeof id !== "object" || Array.isArray(id) || ArrayBuffer.isView(id) || typeof id?.toString !== "function") return undefined
  const text = String(id)
  return text.startsWith("[object ") ? undefined : text
}

/** @throws TypeError if the id has no text */
export function idText(id: Id): string {
  const text = idTextOrNothing(id)
  if (text !== undefined) return text
  const what = Object(id) === id ? Object.prototype.toString.call(id) : String(id)
  throw new TypeError(`an id is a text, a number up to 2^53 - 1, a bigint, or an object with its own \`toString\`, not ${what}`)
}

/** One segment of a stream name for any id. Different ids have different segments, and a plain id is its own. */
export function segment(given: Id): string {
  const id = idText(given)
  if (RESERVED.includes(id)) return escape(id.charAt(0)) + id.slice(1)
  const escaped = id.replace(/[\p{Cc}\p{Cs}/\\%~]/gu, escape) || "~"
  const bytes = new TextEncoder().encode(escaped)
  if (bytes.length <= SEGMENT_BYTES_MAX) return escaped
  const { read } = new TextEncoder().encodeInto(escaped, new Uint8Array(SHORTENED_BYTES))
  return `${escaped.slice(0, read)}~~${sha256(bytes)}`
}

/** The id that has this segment. Nothing if there is none, or if the segment is shortened: store such an id in the stream. */
export function idOf(name: string): string | undefined {
  const id = name === "~" ? "" : name.replace(/~ED~[AB][\dA-F]~[\dA-F]{2}|~C2~[\dA-F]{2}|~[0-7][\dA-F]/g, unescape)
  return segment(id) === name ? id : undefined
}

/** The UTF-8 of one code unit, which can be a lone surrogate. */
function escape(character: string): string {
  const unit = character.charCodeAt(0)
  const bytes = unit < 0x80 ? [unit] : unit < 0xc0 ? [0xc2, unit] : [0xed, 0x80 | ((unit >> 6) & 63), 0x80 | (unit & 63)]
  return bytes.map((byte) => `~${byte.toString(16).toUpperCase().padStart(2, "0")}`).join("")
}

function unescape(escaped: string): string {
  const [first = 0, second, third] = escaped.slice(1).split("~").map((digits) => parseInt(digits, 16))
  if (second === undefined || third === undefined) return String.fromCharCode(second ?? first)
  return String.fromCharCode(0xd000 | ((second & 63) << 6) | (third & 63))
}

/** The start of a text as one line. */
export function title(text: string): string {
  const line = text.replace(/[\p{Cc} \xa0\u2028\u2029]+/gu, " ").replace(/^ | $/g, "")
  // A code point has at most two code units.
  const points = Array.from(line.slice(0, 2 * TITLE_LENGTH_MAX + 1))
  const start = points.length > TITLE_LENGTH_MAX ? `${points.slice(0, TITLE_LENGTH_MAX - 1).join("").replace(/ $/, "")}…` : line
  return start.replace(/\p{Cs}/gu, "\ufffd")
}

/** The attributes that say how a run went. Without an `error`, that of an earlier turn is removed. */
export function outcome(model: unknown, tokens: number, error: string | undefined): Record<string, string | number | null> {
  const name = typeof model === "string" && title(model)
  return { ...(name && { model: name }), ...(tokens > 0 && { tokens }), error: error === undefined ? null : title(error) }
}

/** The sum of those values that are counts. */
export function sum(values: unknown[]): number {
  return values.reduce((total: number, value) => total + (Number.isSafeInteger(value) ? Number(value) : 0), 0)
}

/** The text in the content of a message, which is a text or a list of parts. */
export function textOf(content: unknown): string {
  if (!Array.isArray(content)) return typeof content === "string" ? content : ""
  const texts = content.map((part) => (typeof part === "string" ? part : part?.text))
  return texts.filter((text) => typeof text === "string").join(" ")
}
