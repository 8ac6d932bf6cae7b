// Divides the requests in an OTLP file by trace, and joins them to batches. Only the server interprets the spans. Pure.

import { elements, fields, objectOf, pick } from "../lib/json.js"

/**
 * @typedef {typeof TRACES} Signal Its name in the endpoint, and the keys of its three levels.
 * @typedef {{ signal: string, body: string, count: number }} Batch
 */

const TRACES = { name: "traces", resources: "resourceSpans", scopes: "scopeSpans", records: "spans" }
const LOGS = { name: "logs", resources: "resourceLogs", scopes: "scopeLogs", records: "logRecords" }
const BATCH = { length: 4 << 20, count: 512 }
/** Each span repeats its resource, so a file can grow. */
const TOTAL_LENGTH_MAX = 512 << 20

/**
 * For each trace, one request for each of its spans and log records; and the values that have neither.
 * @param {string[]} values
 */
export function splitTraces(values) {
  const all = []
  const rest = []
  for (const value of values) {
    const found = [TRACES, LOGS].flatMap((signal) => [...recordsIn(value, signal)])
    if (found.length > 0) all.push(found)
    else rest.push(value)
  }
  const records = all.flat()
  const length = records.reduce((sum, { request }) => sum + request.length, 0)
  if (length > TOTAL_LENGTH_MAX) throw new Error("its spans have more than 512 MiB, each with its resource")
  const traces = [...Map.groupBy(records, ({ trace }) => trace).values()]
  return { traces: traces.map((trace) => trace.map(({ request }) => request)), rest }
}

/** @param {string} value @param {Signal} signal */
function* recordsIn(value, signal) {
  if (!value.includes(signal.resources)) return
  for (const resource of elements(pick(value, [signal.resources]))) {
    const scopes = open(resource, signal.scopes)
    for (const scope of scopes.children) {
      const records = open(scope, signal.records)
      for (const record of records.children) {
        const request = requestOf(signal, scopes.wrap(records.wrap(record)))
        yield { trace: pick(record, ["traceId"])?.toLowerCase(), request }
      }
    }
  }
}

/** A list in an object, and a way to put one child in its place. @param {string} parent @param {string} key */
function open(parent, key) {
  const all = fields(parent)
  const children = elements(all.get(key))
  all.delete(key)
  const head = objectOf([...all, [key, "["]]).slice(0, -1)
  return { children, wrap: (/** @type {string} */ child) => `${head}${child}]}` }
}

/** @param {Signal} signal @param {string} resources */
const requestOf = (signal, resources) => `{"${signal.resources}":[${resources}]}`

/** Joins requests of `splitTraces`, and keeps their order. @param {string[]} requests @returns {Generator<Batch>} */
export function* batchesOf(requests) {
  /** @type {string[]} */
  let resources = []
  let length = 0
  for (const [index, request] of requests.entries()) {
    const signal = signalOf(request)
    resources.push(...elements(pick(request, [signal.resources])))
    length += request.length
    const next = requests[index + 1]
    const fits = next && signalOf(next) === signal && length + next.length < BATCH.length
    if (fits && resources.length < BATCH.count) continue
    yield { signal: signal.name, body: requestOf(signal, resources.join()), count: resources.length }
    resources = []
    length = 0
  }
}

/** @param {string} request */
const signalOf = (request) => (request.startsWith(`{"${LOGS.resources}"`) ? LOGS : TRACES)
