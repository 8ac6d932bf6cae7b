// Stores dropped files as streams. OTLP goes to the server's endpoint, as it does from an exporter.

import { listRequest, listStreams } from "../api/bucket.js"
import { hasStatus } from "../api/server.js"
import { createFree, encodeName, producerOf } from "../api/stream.js"
import { count, join, size } from "../lib/format.js"
import { members, objectOf } from "../lib/json.js"
import { valuesIn } from "../lib/syntax.js"
import { detach } from "../lib/tasks.js"
import { KNOWN_FORMATS, decode, transcriptsIn } from "../run/files.js"
import { batchesOf } from "../run/otlp.js"
import { div, h } from "../ui/dom.js"
import { go, link, streamLink } from "../ui/links.js"
import { button, failure, loading, messageOf, note, openDialog } from "../ui/parts.js"

/**
 * @import { Server } from "../api/server.js"
 * @import { Stream } from "../api/stream.js"
 * @import { Transcript } from "../run/files.js"
 */

/** @typedef {{ fileName: string, transcripts: Transcript[] }} Source */

const FILE_BYTES_MAX = 128 << 20
const BATCH_LENGTH = 1 << 20
const FOLDER = "imports/"
/** The attributes of a run until all its events are stored. */
const INCOMPLETE = '{"status":"incomplete"}'
/** The OpenHands SDK writes each event of a run into a file of its own. */
const EVENT_FILE = /^event-\d{5,}-[\da-f-]+\.json$/

/**
 * Stores each run of the files as a stream, and opens them. It checks all files first.
 * @param {Server} server @param {string} bucket @param {File[]} files @param {AbortSignal} screen
 */
export function importFiles(server, bucket, files, screen) {
  const { show, signal } = openDialog("Open a transcript", screen)
  const report = (/** @type {string} */ text) => show(loading(text))
  const upload = new Upload(server, bucket, report, signal)
  const work = async () => {
    const sources = await readFiles(files, report)
    const unknown = sources.filter(({ transcripts }) => transcripts.every(({ kind }) => kind === "events"))
    if (unknown.length > 0) await new Promise((resolve) => show(offerEvents(unknown, () => resolve(undefined))))
    let target = ""
    for (const source of sources) target = await upload.store(source)
    if (sources.length > 1) target = link(bucket, "", { prefix: FOLDER })
    if (upload.rejected === 0) return go(target)
    const problem = messageOf(`The server rejected ${records(upload.rejected)}: ${upload.reason}`)
    show(failure(problem + upload.summary), upload.summary && div("", button("Open what was stored", () => go(target))))
  }
  detach(work(), (error) => show(failure(messageOf(error) + upload.summary)))
}

/** @param {number} number */
const records = (number) => `${count(number, "span")} or log record${number === 1 ? "" : "s"}`

/** @param {Source[]} sources @param {() => void} accept */
function offerEvents(sources, accept) {
  const names = sources.map(({ fileName }) => fileName).join(", ")
  return [
    h("p", {}, `The JSON in ${names} has no messages, tool calls or spans of a known format.`),
    note(`The console knows ${KNOWN_FORMATS}. Any other JSON can be stored, read and searched as events.`),
    div("", button("Open as events", accept, { class: "button primary" })),
  ]
}

/** @param {File[]} files @param {(text: string) => void} report @returns {Promise<Source[]>} */
async function readFiles(files, report) {
  const sources = []
  const events = []
  for (const file of files.toSorted((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }))) {
    report(`Reading ${file.name}…`)
    try {
      const text = decode(await bytesOf(file))
      if (EVENT_FILE.test(file.name)) events.push(valuesIn(text))
      else sources.push({ fileName: file.name, transcripts: transcriptsIn(text) })
    } catch (cause) {
      const reason = cause instanceof Error ? cause.message.replace(/\.$/, "") : cause
      const problem = `The file ${file.name} is no transcript that the console can open: ${reason}`
      throw new Error(`${problem}. Nothing was stored`, { cause })
    }
  }
  if (events.length > 0) sources.push({ fileName: "events", transcripts: transcriptsIn(`[${events.flat()}]`) })
  return sources
}

/** @param {File} file */
async function bytesOf(file) {
  const isGzip = new Uint8Array(await file.slice(0, 2).arrayBuffer()).join() === "31,139"
  const reader = (isGzip ? file.stream().pipeThrough(new DecompressionStream("gzip")) : file.stream()).getReader()
  const chunks = []
  let length = 0
  for (let chunk = await reader.read(); chunk.value; chunk = await reader.read()) {
    length += chunk.value.length
    if (Math.max(file.size, length) > FILE_BYTES_MAX) throw new Error(`it has more than ${size(FILE_BYTES_MAX)}`)
    chunks.push(chunk.value)
  }
  return join(chunks)
}

/** @param {string} fileName */
function streamNameOf(fileName) {
  const base = fileName
    .replace(/\.gz$/, "")
    .replace(/\.\w+$/, "")
    .slice(0, 80)
    .replace(/[^\p{L}\p{N}-]+/gu, "-")
  return FOLDER + (/^(|state|snapshot|bootstrap)$/.test(base) ? `${base}run` : base)
}

/** The requests of one import, and what they have stored. */
class Upload {
  /** The spans and log records that the server has rejected, and its first reason. */
  rejected = 0
  reason = ""
  #accepted = 0
  #runs = 0
  #hasIncomplete = false

  /**
   * @param {Server} server @param {string} bucket
   * @param {(text: string) => void} report @param {AbortSignal} signal
   */
  constructor(server, bucket, report, signal) {
    this.server = server
    this.bucket = bucket
    this.report = report
    this.signal = signal
  }

  /** A sentence to follow an error, if anything was stored. */
  get summary() {
    const parts = []
    if (this.#accepted > 0) parts.push(records(this.#accepted))
    if (this.#runs > 0 || this.#hasIncomplete) parts.push(count(this.#runs, "whole run"))
    if (this.#hasIncomplete) parts.push("an incomplete one")
    return parts.length > 0 ? ` ${FOLDER} has ${parts.join(" and ")} of this import.` : ""
  }

  /** Returns a link to the new stream, or to the folder of several. @param {Source} source */
  async store({ fileName, transcripts }) {
    const name = streamNameOf(fileName)
    const runs = transcripts.filter(({ kind }) => kind !== "otlp")
    if (runs[0] && transcripts.length === 1) return streamLink(await this.#storeRun(name, runs[0]))
    const prefix = await this.#freeFolder(name)
    const requests = transcripts.flatMap(({ kind, events }) => (kind === "otlp" ? events : []))
    let sent = 0
    for (const batch of batchesOf(requests)) {
      this.report(`Storing span ${sent + 1} of ${requests.length}…`)
      await this.#export(prefix, batch)
      sent += batch.count
    }
    for (const [index, run] of runs.entries()) await this.#storeRun(`${prefix}${index + 1}`, run)
    const [first, second] = await this.#firstStreams(prefix)
    return first && !second ? streamLink({ bucket: this.bucket, name: first.name }) : link(this.bucket, "", { prefix })
  }

  /** @param {string} prefix */
  async #firstStreams(prefix) {
    const request = listRequest(this.bucket, { prefix, order: "name", limit: 2 })
    return (await listStreams(this.server, request, this.signal)).streams
  }

  /** @param {string} name */
  async #freeFolder(name) {
    for (let copy = 1; ; copy++) {
      const prefix = copy === 1 ? `${name}/` : `${name}-${copy}/`
      if ((await this.#firstStreams(prefix)).length === 0) return prefix
    }
  }

  /** @param {string} name @param {Transcript} transcript */
  async #storeRun(name, { events, attributes }) {
    this.report(`Storing ${name}…`)
    // A short run is stored with one request, so it is never incomplete.
    const body = events.reduce((sum, { length }) => sum + length, 0) < BATCH_LENGTH ? `[${events}]` : undefined
    const stream = await createFree(this.server, this.bucket, name, body ? attributes : INCOMPLETE, this.signal, body)
    this.#hasIncomplete = true
    if (!body) await fill(stream, events, attributes, this.signal)
    this.#hasIncomplete = false
    this.#runs += 1
    return stream
  }

  /** @param {string} prefix @param {import("../run/otlp.js").Batch} batch */
  async #export(prefix, batch) {
    const path = `${encodeURIComponent(this.bucket)}/__ds/otlp/${encodeName(`${prefix}v1/${batch.signal}`)}`
    const headers = { "Content-Type": "application/json" }
    const request = { path, method: "POST", headers, body: batch.body, isRepeatable: true }
    const { partialSuccess, ...others } = await this.server.json(request, this.signal).catch((error) => {
      if (!hasStatus(error, 400, 413)) throw error
      // The other batches can still be valid.
      return { partialSuccess: { rejectedSpans: batch.count, errorMessage: error.message } }
    })
    if (Object.keys(others).length > 0) throw new Error("The response does not come from the server. Reload the page")
    const rejected = Number(partialSuccess?.rejectedSpans ?? partialSuccess?.rejectedLogRecords ?? 0)
    this.rejected += rejected
    this.#accepted += batch.count - rejected
    this.reason ||= partialSuccess?.errorMessage ?? ""
  }
}

/** @param {Stream} stream @param {string[]} events @param {string} attributes @param {AbortSignal} signal */
async function fill(stream, events, attributes, signal) {
  const produce = producerOf(stream, signal)
  let start = 0
  let length = 0
  for (const [index, event] of events.entries()) {
    length += event.length
    const next = events[index + 1]
    if (next && length + next.length < BATCH_LENGTH) continue
    await produce(`[${events.slice(start, index + 1)}]`)
    start = index + 1
    length = 0
  }
  // The patch removes the status `incomplete` also where no other status takes its place.
  await stream.setAttributes(objectOf(new Map([["status", "null"], ...members(attributes)])), signal)
}
