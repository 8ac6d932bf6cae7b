// Finds the runs in a transcript file, and the attributes that describe a run. Pure.

import { cut } from "../lib/format.js"
import { fields, isContainer, isJson, members, objectOf } from "../lib/json.js"
import { runOf } from "./formats.js"
import { textOf, totalsOf } from "./model.js"

/** @typedef {{ events: string[], attributes: string }} Transcript */

const RUNS_MAX = 1000
const EVENT_BYTES_MAX = (16 << 20) - 3
/** The members in which a file has the events of a run. */
const LISTS = ["traj", "history", "messages", "conversations", "items", "events", "spans"]

/** The text of a file in UTF-8, UTF-16 or Windows-1252. @param {Uint8Array} bytes */
export function decode(bytes) {
  const [first, second] = bytes
  const encoding = first === 0xfe || first === 0 ? "utf-16be" : first === 0xff || second === 0 ? "utf-16le" : "utf-8"
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes)
  } catch {
    return new TextDecoder("windows-1252").decode(bytes).replace(/^ï»¿/, "")
  }
}

/** Throws an error that says why, unless the text is JSON or JSON Lines with a run. @param {string} file @returns {Transcript[]} */
export function transcriptsIn(file) {
  const text = file.trim()
  const isDocument = isJson(text)
  const lines = isDocument ? [] : file.split(/\r\n?|\n/).map((line) => line.trim())
  // An agent that is killed can leave half a line.
  const last = lines.findLastIndex(Boolean)
  if (last > 0 && lines[last]?.[0] === "{" && !isJson(lines[last]))
    lines[last] = JSON.stringify({ type: "cut-off line", text: lines[last] })
  const wrong = lines.findIndex((line) => line !== "" && !isJson(line))
  if (wrong >= 0) throw new Error(`it is not JSON, and neither is its line ${wrong + 1}`)
  const values = !isDocument ? lines.filter(Boolean) : text[0] === "[" ? [...members(text)].map(([, value]) => value) : [text]
  const keys = values.map((value) => listKey(value))
  if (keys.every(Boolean) && values.length > RUNS_MAX) throw new Error(`it has more than ${RUNS_MAX} runs`)
  const transcripts = keys.every(Boolean) ? values.map((value, index) => unwrap(value, keys[index] ?? "")) : [{ events: values, own: [] }]
  if (
    transcripts.some(({ events }) => events.some((event) => event.length > EVENT_BYTES_MAX / 3 && new Blob([event]).size > EVENT_BYTES_MAX))
  ) {
    throw new Error("it has an event of more than 16 MiB")
  }
  const runs = transcripts.map(({ events }) =>
    runOf(events.map((text, at) => ({ kind: "json", text, offset: `${at}`, next: `${at}+`, time: undefined }))),
  )
  if (!runs.some((run) => run.isAgent)) throw new Error("it has no messages, tool calls or spans of a known format")
  return runs.map((run, index) => {
    const { events = [], own = [] } = transcripts[index] ?? {}
    const all = new Map([...own, ...members(JSON.stringify(attributesOf(run)))])
    return { events, attributes: objectOf(all) }
  })
}

/** An event has a type or a role; a run around its events has neither. @param {string} value */
function listKey(value) {
  const all = fields(value[0] === "{" ? value : "")
  return all.has("type") || all.has("role") ? undefined : LISTS.find((key) => all.get(key)?.[0] === "[")
}

/**
 * The events of a run. Its other members become a last event, and the small ones also attributes.
 * @param {string} value @param {string} key
 */
function unwrap(value, key) {
  const all = fields(value)
  const events = [...members(all.get(key) ?? "")].map(([, event]) => event)
  all.delete(key)
  if (all.size > 0)
    events.push(
      objectOf([
        ["type", '"about this run"'],
        ["about", objectOf(all)],
      ]),
    )
  return { events, own: [...all].filter(([name, value]) => !isContainer(value) && name.length + value.length < 60).slice(0, 10) }
}

/** @param {import("./model.js").Run} run */
function attributesOf(run) {
  const { tokens, model, durationMs } = totalsOf(run)
  /** @param {import("./model.js").Item | undefined} item @param {number} length */
  const line = (item, length) =>
    (item &&
      cut(
        textOf(item)
          .replace(/<\/?[\w-]+>/g, " ")
          .replace(/\s+/g, " ")
          .trim(),
        length,
      ).toWellFormed()) ||
    undefined
  const questions = run.items.filter(({ kind, title }) => kind === "message" && title === "user")
  const last = run.items.findLast(({ kind, isFailed }) => isFailed || kind === "message" || kind === "tool")
  return {
    title: line(questions.find((item) => !/^\/\w+$/.test(textOf(item))) ?? questions[0], 79),
    status: last?.isFailed ? "failed" : "done",
    error: last?.isFailed ? line(last, 199) : undefined,
    model: cut(model, 79) || undefined,
    tokens: tokens || undefined,
    duration_ms: Math.round(durationMs),
  }
}
