// What readers return, and how it arrives.

import { fromBase64, isJson, isText } from "../transport/content.js"
import { malformed } from "../transport/errors.js"
import { parseJson } from "../transport/json.js"

/** A message of a JSON stream, or a record of another stream. */
export interface Message<T> {
  kind: "data"
  /** A JSON value; a string for text; bytes for anything else, and for text that is not whole characters. */
  data: T
  /** The position of the message: a fork here does not contain it. */
  offset: string
  /** The position after the message. Save it to continue there. */
  next: string
  /** When the message was stored, if the server knows. */
  time: Date | undefined
  /** Set on the first message after trimmed ones that the reader or worker did not get, if no snapshot replaces them. */
  afterTrim?: true
}

/** The state that replaces everything before `next`, because the messages after the last position were trimmed. */
export interface Snapshot<S> {
  kind: "snapshot"
  data: S
  /** The media type of the data. */
  type: string
  offset: string
  next: string
  time: undefined
}

/** What a reader with the option `snapshots` returns. `S` is the type of the snapshots. */
export type Event<T, S = never> = Message<T> | ([S] extends [never] ? never : Snapshot<S>)

/** A message as the server sends it with `format=records`. */
export interface RecordJson {
  stream?: string
  offset: string
  next: string
  time?: string
  data?: unknown
  base64?: string
  /** The number of raw bytes after its line. */
  bytes?: number
}

/** Parses what must be a message. @throws UrsulaError `malformed_response` */
export function recordOf(json: string, bigInts?: boolean): RecordJson {
  const record: RecordJson | null = parseJson(json, bigInts)
  if (typeof record?.next === "string" && typeof record.offset === "string") return record
  throw malformed(`${json.slice(0, 100)} instead of a message`)
}

export function message<T>({ offset, next, time, data, base64 }: RecordJson): Message<T> {
  const content = base64 === undefined ? data : fromBase64(base64)
  return { kind: "data", data: content as T, offset, next, time: time === undefined ? undefined : dateOf(time) }
}

/** The messages of an append have the same time, which is parsed once. */
let lastTime = { text: "", ms: NaN }

function dateOf(text: string): Date {
  if (text !== lastTime.text) lastTime = { text, ms: Date.parse(text) }
  return new Date(lastTime.ms)
}

/** The content of a response by its type: a JSON value, text, or bytes. */
export function content(type: string, body: Uint8Array, bigInts?: boolean): unknown {
  if (isJson(type)) return parseJson(body, bigInts)
  return isText(type) ? new TextDecoder().decode(body) : body
}
