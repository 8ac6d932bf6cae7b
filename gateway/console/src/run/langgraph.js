// The threads of our checkpointer for LangGraph: their messages, the values of their channels, and edits of them. Pure.
// `clients/python/ursula_client/integrations/langgraph/history.py` and `values.py` describe the records.

import { fromBase64, toBase64 } from "../lib/format.js"
import { unpack, withMessage } from "../lib/msgpack.js"
import { addList, list, text } from "./messages.js"

/**
 * @typedef {import("./model.js").Run} Run
 * @typedef {import("./model.js").Json} Json
 */

const VALUE_BYTES_MAX = 128 << 20
const NEXT = "branch:to:"

const thread = () => ({
  blobs: /** @type {Map<string, Json>} */ (new Map()),
  /** Those of the graph itself, each with the offset after its event. */
  checkpoints: /** @type {{ next: string, record: Json }[]} */ ([]),
  /** By the id of a checkpoint, the offset after the first writes of its tasks. */
  writtenAt: /** @type {Map<string, string>} */ (new Map()),
})

/** @param {Json} event @returns {Json[]} */
const recordsOf = (event) => (event.type === "batch" ? list(event.records) : [event])

/** @param {Json} record */
const isRoot = (record) => record.type === "checkpoint" && record.ns === "" && !record.holds

/** @type {import("./model.js").Format} */
export function langGraph(run, event) {
  if (!event.key || !/^(checkpoint|writes|batch)$/.test(event.type) || !(event.blobs ?? event.records)) return false
  ;[run.format, run.isAgent] = ["langgraph", true]
  const { blobs, checkpoints, writtenAt } = run.memory(thread)
  const count = run.items.length
  for (const record of recordsOf(event)) {
    for (const [key, blob] of Object.entries(record.blobs ?? {})) if (!blobs.has(key)) blobs.set(key, blob)
    if (isRoot(record)) checkpoints.push({ next: run.place.next, record })
    if (record.writes && !writtenAt.has(record.id)) writtenAt.set(record.id, run.place.next)
    // The graph repeats the errors and interrupts of its subgraphs.
    for (const [, , , channel, key] of record.ns ? [] : list(record.writes)) {
      if (channel === "__error__") run.add("error", "error", text(valueOf(run, key)))
      if (channel === "__interrupt__") run.add("note", "interrupted", text(valueOf(run, key)))
    }
  }
  // A pruned thread has whole turns in one checkpoint, and would keep the answers to the old text.
  const lastAnswer = list(event.messages).findLastIndex((message) => message?.role === "assistant")
  for (const [index, message] of list(event.messages).entries()) {
    const before = run.items.length
    addList(run, [message])
    const item = run.items.slice(before).find(({ kind }) => kind === "message")
    if (item && message.id && index >= lastAnswer) item.edit = { message: ["messages", index], text: [] }
  }
  // A checkpoint stores a call and its result when they are done, so it has no time for them.
  for (const item of run.items.slice(count)) item.startedAt = item.endedAt
  return true
}

/**
 * Where a fork must end so that the graph does not bring back what follows an offset: its input and the results of its tasks are stored
 * before their messages. Nothing if there is no such place.
 * @param {Run} run @param {string} offset
 */
export function checkpointBefore(run, offset) {
  const { checkpoints, writtenAt } = run.memory(thread)
  const index = checkpoints.findLastIndex(({ next, record }) => next <= offset && !record.values?.["__start__"])
  const { next, record } = checkpoints[index] ?? {}
  return next && checkpoints[index + 1]?.next !== next && (writtenAt.get(record.id) ?? "~") > next ? next : undefined
}

/** The bytes of a value. A delta takes from its base only what it needs. @param {Run} run @param {string} key */
function bytesOf(run, key) {
  const { blobs } = run.memory(thread)
  const { size } = blobs.get(key)
  if (size > VALUE_BYTES_MAX) throw new RangeError("too large")
  const value = new Uint8Array(size)
  /** The position in the value, the position in the current link of the chain, and the length. @type {[number, number, number][]} */
  let wanted = [[0, 0, size]]
  for (let links = blobs.size; wanted.length > 0 && links >= 0; links--) {
    const { data, base, edits = [[-1, Infinity]], cipher } = blobs.get(key)
    if (cipher) throw new RangeError("encrypted")
    /** @type {typeof wanted} */
    const rest = []
    /** @type {Uint8Array | undefined} */
    let own
    let [start, ownStart] = [0, 0]
    for (const [source, length] of edits) {
      for (const [target, from, count] of wanted) {
        const [low, high] = [Math.max(from, start), Math.min(from + count, start + length)]
        if (low >= high) continue
        if (source >= 0) rest.push([target + low - from, source + low - start, high - low])
        else
          value.set((own ??= fromBase64(data, data.length)).subarray(ownStart + low - start, ownStart + high - start), target + low - from)
      }
      ;[start, ownStart] = [start + length, ownStart + (source < 0 ? length : 0)]
    }
    ;[wanted, key] = [rest, base]
  }
  return value
}

/** @param {Run} run @param {string} key @returns {Json} */
function valueOf(run, key) {
  const { type, size, cipher } = run.memory(thread).blobs.get(key) ?? {}
  try {
    if (type === "null") return null
    if (type === "msgpack") return unpack(bytesOf(run, key))[0]
  } catch {
    // It is described below.
  }
  return type ? `(${size} bytes of ${cipher ? "encrypted data" : type} that cannot be shown)` : "(not in the events that were read)"
}

/** The channels of the latest checkpoint before an offset, and the nodes that run next. @param {Run} run @param {string} offset */
export function channelsAt(run, offset) {
  const records = run.memory(thread).checkpoints.flatMap(({ next, record }) => (next <= offset ? [record] : []))
  const { values = {}, replays } = records.reduce((latest, record) => (latest.id > record.id ? latest : record), {})
  const names = Object.keys(values).toSorted()
  return Object.fromEntries([
    ...names.filter((name) => !name.startsWith(NEXT)).map((name) => [name, valueOf(run, values[name])]),
    ...list(replays).map((name) => [name, "(a DeltaChannel, which the graph computes from earlier writes)"]),
    ["__next__", names.filter((name) => name.startsWith(NEXT)).map((name) => name.slice(NEXT.length))],
  ])
}

/**
 * The event of a checkpoint with another text of a message: in each channel that has the message, and in the copy for the console.
 * Nothing if no channel has it.
 * @param {Run} run @param {Json} event Is changed. @param {number} index Of the message in the event. @param {string} after
 */
export function editCheckpoint(run, event, index, after) {
  const [message, record] = [event.messages[index], recordsOf(event).findLast(isRoot)]
  const random = () => crypto.getRandomValues(new Uint8Array(6)).reduce((hex, byte) => hex + byte.toString(16).padStart(2, "0"), "")
  let isFound = false
  for (const [channel, key] of Object.entries(record?.values ?? {})) {
    const isPacked = run.memory(thread).blobs.get(key)?.type === "msgpack"
    const bytes = isPacked && withMessage(bytesOf(run, key), message.id, message.content, after)
    if (!bytes) continue
    record.blobs[(record.values[channel] = random())] = { type: "msgpack", size: bytes.length, data: toBase64(bytes) }
    isFound ||= channel === "messages"
  }
  if (!isFound) return undefined
  // Earlier events can have writes for this id already. With them, the graph would repeat its old answer without asking the model.
  const id = record.id.slice(0, -12) + random()
  record.checkpoint[1] = btoa(atob(record.checkpoint[1]).replace(record.id, id))
  ;[record.id, event.key, message.content] = [id, random(), after]
  return event
}
