// The requests for one stream, and what their responses mean.

import { textIn } from "../lib/format.js"
import { elements, fields, stringOf } from "../lib/json.js"
import { offsetAt } from "../lib/offsets.js"
import { ApiError, hasStatus } from "./server.js"

/**
 * @typedef {object} Entry A message of a JSON stream, or a record of another. The console calls both events.
 * @property {string} offset
 * @property {string} next
 * @property {number | undefined} time
 * @property {"json" | "text" | "binary"} kind
 * @property {string} text The stored JSON, the text, or base64.
 *
 * @typedef {object} Info
 * @property {string} type
 * @property {string} start Where the stream begins, also if it was trimmed.
 * @property {string} tail
 * @property {boolean} isClosed
 * @property {number | undefined} createdAt
 * @property {number | undefined} appendedAt
 * @property {string | undefined} source The path of the source of a fork, without the first slash.
 * @property {string | undefined} forkOffset
 * @property {string | undefined} snapshotOffset
 *
 * @typedef {object} State
 * @property {"json" | "text" | "binary"} kind
 * @property {string} text
 * @property {Uint8Array<ArrayBuffer>} bytes
 * @property {string} at The offset that the state covers.
 * @property {string} fold
 * @property {string} version
 * @property {string | undefined} problem
 * @property {number} skipped
 *
 * @typedef {ReturnType<typeof timerOf>} Timer
 * @typedef {{ now: number, timers: Timer[], incomplete: string | undefined }} Timers
 * @typedef {{ where: string[], contains: string[] }} Filter
 * @typedef {{ entries: Entry[], start: string, end: string, hasMore: boolean }} Page
 * @typedef {import("./server.js").Server} Server
 * @typedef {import("./server.js").Query} Query
 */

/** The usual form of a message in `format=records`, which is read without a scan. */
const RECORD = /^\{"offset":"(\w+)","next":"(\w+)","time":"([^"]+)","data":/

/** @param {Filter} filter */
export const isFiltering = ({ where, contains }) => where.length + contains.length > 0

/** Whether a fold has stopped. An incomplete state only lacks its beginning. @param {string | undefined} problem */
export const isStop = (problem) => problem !== undefined && !problem.startsWith("incomplete")

/** The objects of a response in NDJSON. @param {string} text */
export const recordsIn = (text) => text.split("\n").flatMap((line) => (line ? [fields(line)] : []))

/** @param {string} name */
export const encodeName = (name) => name.toWellFormed().split("/").map(encodeURIComponent).join("/")

/** @param {string} type */
export const isJsonType = (type) => /^application\/json\s*(;|$)/i.test(type)

/** @param {string | null | undefined} text */
export const timeOf = (text) => (text ? Date.parse(text) : undefined)

/**
 * Text is searched whatever its case.
 * @param {Filter} [filter]
 * @returns {Query}
 */
export const filterQuery = (filter) => ({ ...filter, "ignore-case": filter?.contains.length ? "true" : undefined })

/**
 * An object of `format=records`.
 * @param {Map<string, string>} record
 * @param {boolean} isJson
 * @returns {Entry}
 */
export function entryOf(record, isJson) {
  const data = record.get("data")
  // The server sends base64 for every type but JSON and text, also for NDJSON.
  const base64 = stringOf(record.get("base64")) ?? ""
  const text = data === undefined ? textIn(base64) : isJson ? data : stringOf(data)
  const kind = text === undefined ? "binary" : isJson && data !== undefined ? "json" : "text"
  const [offset = "", next = "", time] = ["offset", "next", "time"].map((name) => record.get(name)?.slice(1, -1))
  return { offset, next, time: timeOf(time), kind, text: text ?? base64 }
}

/** @param {string} text @param {boolean} isJson @returns {Entry[]} */
function entriesIn(text, isJson) {
  let [date, time] = ["", 0]
  return text.split("\n").flatMap((line) => {
    const [head, offset = "", next = "", own = ""] = (isJson && RECORD.exec(line)) || []
    if (!head) return line ? entryOf(fields(line), isJson) : []
    if (own !== date) [date, time] = [own, Date.parse(own)]
    return { offset, next, time, kind: "json", text: line.slice(head.length, -1) }
  })
}

/** Its data, attributes and condition stay JSON. @param {string} text */
function timerOf(text) {
  const timer = fields(text)
  return {
    id: stringOf(timer.get("id")) ?? "",
    dueAt: timeOf(stringOf(timer.get("due_at"))) ?? 0,
    idleMs: Number(timer.get("idle_ms")) || undefined,
    data: timer.get("data"),
    attributes: timer.get("attributes") ?? "{}",
    closes: timer.get("close") === "true",
    condition: timer.get("while") ?? "{}",
  }
}

/** A page finds texts also across deltas. @param {Filter} [filter] */
const pageQuery = (filter) => ({ ...filterQuery(filter), join: filter?.contains.length ? "deltas" : undefined })

export class Stream {
  /** Known after `describe`. */
  isJson = true
  /** The start of a fork, with its own check and as the server names it. */
  #start = { own: "", inherited: "" }

  /** @param {Server} server @param {string} bucket @param {string} name */
  constructor(server, bucket, name) {
    this.server = server
    this.bucket = bucket
    this.name = name
    this.path = this.#pathBelow("")
  }

  /** @param {string} route */
  #pathBelow(route) {
    // A browser would resolve these segments, and send the request to another stream.
    if (`${this.bucket}/${this.name}`.split("/").some((segment) => /^\.{0,2}$/.test(segment))) {
      throw new ApiError(400, "invalid_name", 'a name cannot be empty, or have an empty, "." or ".." segment')
    }
    return `${encodeURIComponent(this.bucket)}/${route}${encodeName(this.name)}`
  }

  /** @param {AbortSignal} signal @returns {Promise<Info>} */
  async describe(signal) {
    const { headers } = await this.server.send({ path: this.path, method: "HEAD" }, signal).catch(async (error) => {
      // Only a response with a body says why a name is invalid.
      if (error instanceof ApiError && error.status === 400) await this.attributes(signal)
      throw error
    })
    /** @param {string} name */
    const header = (name) => headers.get(`stream-${name}`) ?? undefined
    const [type, tail] = [headers.get("content-type") ?? "", header("next-offset")]
    if (tail === undefined) throw new ApiError(400, "invalid_name", "this is not the name of a stream")
    this.isJson = isJsonType(type)

    const isFork = header("source-offset") !== undefined
    const start = header("earliest-offset") ?? (isFork ? await this.#inheritedStart(tail, signal) : offsetAt(0, tail))

    return {
      type,
      start,
      tail,
      isClosed: header("closed") === "true",
      createdAt: timeOf(header("created-at")),
      appendedAt: timeOf(header("appended-at")),
      source: header("source")?.slice(1),
      forkOffset: header("source-offset"),
      snapshotOffset: header("snapshot-offset"),
    }
  }

  /**
   * The start of a fork has the check of its oldest source, which only the server knows.
   * @param {string} tail
   * @param {AbortSignal} signal
   */
  async #inheritedStart(tail, signal) {
    const own = offsetAt(0, tail)
    if (this.#start.own === own) return this.#start.inherited

    try {
      const { end } = await this.backwards(own, 1, signal)
      this.#start = { own, inherited: end }
      return end
    } catch (error) {
      // The fork was trimmed or replaced after its description.
      if (error instanceof ApiError && error.code === "offset_gone") return own
      throw error
    }
  }

  /** Brings a deleted stream back. @param {string} id @param {AbortSignal} signal */
  undelete(id, signal) {
    return this.server.send({ path: this.#pathBelow("__ds/undelete/"), method: "POST", query: { id }, isRepeatable: true }, signal)
  }

  /** A JSON object. @param {AbortSignal} signal */
  async attributes(signal) {
    return (await this.server.send({ path: this.#pathBelow("__ds/attributes/") }, signal)).text
  }

  /** @param {string} body A merge patch. @param {AbortSignal} signal */
  async setAttributes(body, signal) {
    await this.server.send({ path: this.#pathBelow("__ds/attributes/"), method: "PATCH", body, isRepeatable: true }, signal)
  }

  /** One attempt, because the next poll follows soon. @param {AbortSignal} signal @returns {Promise<Timers>} */
  async timers(signal) {
    const request = { path: this.#pathBelow("__ds/timers/"), isOptional: true, isRepeatable: false }
    const list = fields((await this.server.send(request, signal)).text)
    return {
      now: timeOf(stringOf(list.get("now"))) ?? 0,
      timers: elements(list.get("timers")).map(timerOf),
      incomplete: stringOf(list.get("incomplete")),
    }
  }

  /** All snapshots, the oldest first. @param {AbortSignal} signal */
  async snapshots(signal) {
    /** @type {{ snapshots: { offset: string, content_type: string }[] }} */
    const { snapshots } = await this.server.json({ path: `${this.path}/snapshot`, query: { list: "" } }, signal)
    return snapshots.map(({ offset, content_type }) => ({ offset, type: content_type }))
  }

  /** The oldest snapshot of a suitable type. @param {(type: string) => boolean} isSuitable @param {AbortSignal} signal */
  async firstSnapshot(isSuitable, signal) {
    const offset = (await this.snapshots(signal)).find(({ type }) => isSuitable(type))?.offset
    if (offset === undefined) return undefined

    const { bytes } = await this.server.send({ path: `${this.path}/snapshot/${offset}` }, signal)
    return { offset, bytes }
  }

  /**
   * The first messages after an offset as one JSON array, without their offsets and times.
   * @param {string} offset @param {number} limit @param {AbortSignal} signal
   */
  async messages(offset, limit, signal) {
    const { headers, text } = await this.server.send({ path: this.path, query: { offset, limit } }, signal)
    return { text, end: headers.get("stream-next-offset") ?? "" }
  }

  /**
   * The last events before an offset, or before the tail. `hasMore` means earlier ones.
   * @param {string | undefined} before
   * @param {number} last
   * @param {AbortSignal} signal
   * @param {Filter} [filter]
   */
  backwards(before, last, signal, filter) {
    return this.read({ last, before, ...pageQuery(filter) }, signal)
  }

  /**
   * The first events after an offset. `hasMore` means later ones.
   * @param {string} offset
   * @param {number} limit
   * @param {AbortSignal} signal
   * @param {Filter} [filter]
   */
  forwards(offset, limit, signal, filter) {
    return this.read({ offset, limit, ...pageQuery(filter) }, signal)
  }

  /**
   * @param {Query} query Has `last` or `limit`, which bound the response.
   * @param {AbortSignal} signal
   * @returns {Promise<Page>}
   */
  async read(query, signal) {
    const { headers, text } = await this.server.send({ path: this.path, query: { format: "records", ...query } }, signal)
    const entries = entriesIn(text, this.isJson)
    const end = headers.get("stream-next-offset") ?? ""
    const start = headers.get("stream-start-offset") ?? entries[0]?.offset ?? end
    const hasMore = (headers.get("stream-has-more") ?? String(!headers.has("stream-up-to-date"))) === "true"
    return { entries, start, end, hasMore }
  }

  /**
   * The event that ends at an offset.
   * @param {string} offset
   * @param {AbortSignal} signal
   */
  async entryBefore(offset, signal) {
    return (await this.backwards(offset, 1, signal)).entries[0]
  }

  /**
   * The end of the event that contains a position, or the tail.
   * @param {string} position
   * @param {AbortSignal} signal
   */
  async boundaryAfter(position, signal) {
    return (await this.forwards(position, 1, signal)).end
  }

  /**
   * The stored bytes of an event.
   * @param {Entry} entry
   * @param {AbortSignal} signal
   */
  async bytesOf({ kind, text, offset, next }, signal) {
    if (kind === "json") return new TextEncoder().encode(text)
    return (await this.server.send({ path: this.path, query: { offset, until: next } }, signal)).bytes
  }

  /**
   * Receives events from an offset on, until the response ends.
   * @param {string} offset
   * @param {Filter} filter
   * @param {AbortSignal} signal
   * @param {(entries: Entry[], end: string) => void} receive `end` also passes over what the filter left out.
   */
  follow(offset, filter, signal, receive) {
    const query = { format: "records", live: "sse", offset, ...filterQuery(filter) }
    return this.server.listen({ path: this.path, query }, signal, (events) => {
      const entries = []
      let end
      for (const { type, data } of events) {
        if (type === "data") entries.push(entryOf(fields(data), this.isJson))
        end = type === "control" ? JSON.parse(data).streamNextOffset : type === "data" ? entries.at(-1)?.next : end
      }
      if (end !== undefined) receive(entries, end)
    })
  }

  /**
   * Asks for a partial state, too, so each screen must show its `problem`.
   * @param {string | undefined} offset
   * @param {string | undefined} preview The text of a built-in fold, instead of the stream's own.
   */
  stateRequest(offset, preview) {
    return { path: this.#pathBelow(preview ? "__ds/preview/" : "__ds/state/"), query: { fold: preview, offset, partial: "true" } }
  }

  /**
   * @param {string | undefined} offset
   * @param {string | undefined} preview
   * @param {AbortSignal} signal
   * @returns {Promise<State>}
   */
  async state(offset, preview, signal) {
    const { headers, bytes, text } = await this.server.send(this.stateRequest(offset, preview), signal)
    const type = headers.get("content-type") ?? ""
    const kind = isJsonType(type) && text.trim() !== "" ? "json" : type.startsWith("text/") ? "text" : "binary"
    const fold = foldHeaders(headers)

    if (kind === "binary" && /^yjs\b/.test(preview ?? fold.version)) {
      const { textOfState } = await import("../document/state.js")
      const documentText = textOfState(bytes)
      if (documentText !== undefined) return { kind: "text", text: documentText, bytes, ...fold }
    }
    return { kind, text: kind === "json" ? text.trim() : text, bytes, ...fold }
  }

  /** How far the fold has come, without the state. @param {AbortSignal} signal */
  async foldProgress(signal) {
    const request = { ...this.stateRequest(undefined, undefined), method: "HEAD", isRepeatable: false }
    return foldHeaders((await this.server.send(request, signal)).headers)
  }
}

/** @param {Headers} headers */
function foldHeaders(headers) {
  return {
    at: headers.get("stream-next-offset") ?? "",
    fold: headers.get("stream-fold") ?? "",
    version: headers.get("stream-fold-version") ?? "",
    problem: headers.get("stream-fold-error") ?? undefined,
    skipped: Number(headers.get("stream-fold-skipped")),
  }
}

/**
 * Creates a JSON stream under the first name that is free.
 * @param {Server} server @param {string} bucket @param {string} name @param {string} attributes @param {AbortSignal} signal
 */
export async function createFree(server, bucket, name, attributes, signal, body = "") {
  const headers = { "Content-Type": "application/json", "Stream-Attributes": inHeader(attributes) }
  for (let copy = 1; ; copy++) {
    const stream = new Stream(server, bucket, numbered(name, copy))
    try {
      if ((await server.send({ path: stream.path, method: "PUT", headers, body }, signal)).status === 201) return stream
    } catch (error) {
      if (!hasStatus(error, 409)) throw error
    }
  }
}

/** @param {string} name @param {number} copy */
export const numbered = (name, copy) => (copy === 1 ? name : `${name}-${copy}`)

/** JSON in ASCII. @param {string} json */
export const inHeader = (json) => json.replace(/[^ -~]/g, (letter) => `\\u${letter.charCodeAt(0).toString(16).padStart(4, "0")}`)

/** A function that appends batches of JSON in their order, each once. @param {Stream} stream @param {AbortSignal} signal */
export function producerOf({ server, path }, signal) {
  let sequence = 0
  return (/** @type {string} */ body) => {
    const headers = { "Content-Type": "application/json", "Producer-Id": "console", "Producer-Epoch": "0", "Producer-Seq": `${sequence++}` }
    return server.send({ path, method: "POST", headers, body, isRepeatable: true }, signal)
  }
}

/**
 * The stream at a path as the server writes it: `bucket/name`, percent-encoded.
 * @param {Server} server
 * @param {string} path
 */
export function streamAt(server, path) {
  const [bucket = "", ...segments] = path.replace(/^\//, "").split("/").map(decodeURIComponent)
  return new Stream(server, bucket, segments.join("/"))
}
