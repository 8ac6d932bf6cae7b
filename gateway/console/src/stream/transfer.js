// Stores transcript files as streams, and downloads a stream as a file.

import { listRequest, listStreams } from "../api/bucket.js"
import { createFree, producerOf } from "../api/stream.js"
import { count, join, size } from "../lib/format.js"
import { bytesAt } from "../lib/offsets.js"
import { detach } from "../lib/tasks.js"
import { decode, transcriptsIn } from "../run/files.js"
import { go, link, streamLink } from "../ui/links.js"
import { failure, loading, messageOf, openDialog } from "../ui/parts.js"
import { download } from "../ui/values.js"

const FILE_BYTES_MAX = 128 << 20
const DOWNLOAD_BYTES_MAX = 512 << 20
const BATCH_LENGTH = 1 << 20
const FOLDER = "imports/"
/** The attributes of a run until all its events are stored. */
const INCOMPLETE = '{"status":"incomplete"}'

/** @param {File} file */
async function bytesOf(file) {
  const isGzip = new Uint8Array(await file.slice(0, 2).arrayBuffer()).join() === "31,139"
  const reader = (isGzip ? file.stream().pipeThrough(new DecompressionStream("gzip")) : file.stream()).getReader()
  const chunks = []
  for (let [length, chunk] = [0, await reader.read()]; chunk.value; chunk = await reader.read()) {
    if (Math.max(file.size, (length += chunk.value.length)) > FILE_BYTES_MAX) throw new Error(`it has more than ${size(FILE_BYTES_MAX)}`)
    chunks.push(chunk.value)
  }
  return join(chunks)
}

/** @param {import("../api/server.js").Server} server @param {string} bucket @param {string} name @param {AbortSignal} signal */
async function freeFolder(server, bucket, name, signal) {
  for (let copy = 1; ; copy++) {
    const prefix = copy === 1 ? `${name}/` : `${name}-${copy}/`
    if ((await listStreams(server, listRequest(bucket, { prefix, order: "name", limit: 1 }), signal)).streams.length === 0) return prefix
  }
}

/** @param {import("../api/stream.js").Stream} stream @param {string[]} events @param {string} attributes @param {AbortSignal} signal */
async function fill(stream, events, attributes, signal) {
  const produce = producerOf(stream, signal)
  for (let [start, end] = [0, 0]; start < events.length; start = end) {
    for (let length = 0; end < events.length && ((length += events[end]?.length ?? 0) < BATCH_LENGTH || end === start);) end += 1
    await produce(`[${events.slice(start, end)}]`)
  }
  await stream.setAttributes(attributes, signal)
}

/**
 * Stores each run of the files as a stream, and opens them. It checks all files first.
 * @param {import("../api/server.js").Server} server @param {string} bucket @param {File[]} files @param {AbortSignal} screen
 */
export function importFiles(server, bucket, files, screen) {
  const { show, signal } = openDialog("Open a transcript", screen)
  let [created, stored] = [0, 0]
  const work = async () => {
    const runs = []
    for (const file of files) {
      show(loading(`Reading ${file.name}…`))
      const found = await bytesOf(file)
        .then((bytes) => transcriptsIn(decode(bytes)))
        .catch((error) => {
          throw new Error(
            `The file ${file.name} is no transcript that the console can open: ${error.message.replace(/\.$/, "")}. Nothing was stored`,
          )
        })
      const base = file.name
        .replace(/\.gz$/, "")
        .replace(/\.\w+$/, "")
        .replace(/[^\p{L}\p{N}-]+/gu, "-")
        .slice(0, 80)
      const name = FOLDER + (/^(|state|snapshot|bootstrap)$/.test(base) ? `${base}run` : base)
      const folder = found.length > 1 && (await freeFolder(server, bucket, name, signal))
      runs.push(...found.map((run, index) => ({ ...run, name: folder ? `${folder}${index + 1}` : name })))
    }
    let stream
    for (const { name, attributes, events } of runs) {
      show(loading(`Storing run ${stored + 1} of ${runs.length}…`))
      // A short run is stored with one request, so it is never incomplete.
      const body = events.reduce((sum, { length }) => sum + length, 0) < BATCH_LENGTH ? `[${events}]` : undefined
      stream = await createFree(server, bucket, name, body ? attributes : INCOMPLETE, signal, body)
      created += 1
      if (!body) await fill(stream, events, attributes, signal)
      stored += 1
    }
    go(stream && runs.length === 1 ? streamLink(stream) : link(bucket, "", { prefix: FOLDER }))
  }
  const rest = () =>
    created > 0 ? ` ${FOLDER} has ${count(stored, "whole run")}${created > stored ? " and an incomplete one" : ""} of this import.` : ""
  detach(work(), (error) => show(failure(messageOf(error) + rest())))
}

/**
 * A JSON stream becomes JSON Lines, which the console opens again.
 * @param {import("../api/stream.js").Stream} stream @param {import("../api/stream.js").Info} info @param {AbortSignal} screen
 */
export function downloadStream(stream, { start, tail }, screen) {
  const { show, close, signal } = openDialog("Download", screen)
  const work = async () => {
    if (bytesAt(tail) - bytesAt(start) > DOWNLOAD_BYTES_MAX)
      throw new Error(`For more than ${size(DOWNLOAD_BYTES_MAX)}, use \`ursula stream read\``)
    /** @type {Blob[]} */
    const pages = []
    for (let offset = start; offset < tail;) {
      show(loading(`${size(bytesAt(offset) - bytesAt(start))} are read…`))
      const query = { offset, until: tail, limit: stream.isJson ? 20_000 : 4 << 20 }
      if (stream.isJson) {
        const { entries, end } = await stream.read(query, signal)
        pages.push(new Blob([entries.map(({ text }) => `${text}\n`).join("")]))
        offset = end
      } else {
        const { bytes, headers } = await stream.server.send({ path: stream.path, query }, signal)
        pages.push(new Blob([bytes]))
        offset = headers.get("stream-next-offset") ?? tail
      }
    }
    download(pages, `${stream.name.split("/").at(-1)}${stream.isJson ? ".jsonl" : ""}`)
    close()
  }
  detach(work(), (error) => show(failure(error)))
}
