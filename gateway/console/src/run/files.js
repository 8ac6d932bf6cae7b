// Finds the runs in a transcript file, and the attributes that describe a run. Pure.

import { cut } from "../lib/format.js"
import { elements, fields, isContainer, members, objectOf } from "../lib/json.js"
import { valuesIn } from "../lib/syntax.js"
import { runOf } from "./formats.js"
import { textOf, totalsOf } from "./model.js"
import { splitTraces } from "./otlp.js"
import { atifEvents } from "./sessions/atif.js"
import { traceAttributesOf } from "./traces.js"

/**
 * @typedef {object} Transcript
 * @property {"run" | "otlp" | "events"} kind The events of `otlp` are requests. Those of `events` have no known format.
 * @property {string[]} events
 * @property {string} attributes
 *
 * @typedef {{ events: string[], own: [string, string][] }} Contents Events, and the attributes that the file has.
 */

export const KNOWN_FORMATS =
  "OTLP, ATIF, Claude Code, Codex, Gemini CLI, OpenHands, pi, SWE-agent, ShareGPT, AG-UI, " +
  "and the messages of OpenAI, Anthropic, Google, Bedrock, LangChain and the AI SDK"

const RUNS_MAX = 1000
const EVENT_BYTES_MAX = (16 << 20) - 3
/** The members in which a file has the events of a run. */
const LISTS = ["traj", "history", "messages", "conversations", "items", "events", "spans"]

/** The text of a file in UTF-8, or in UTF-16 with a byte order mark. Throws for other files. @param {Uint8Array} bytes */
export function decode(bytes) {
  const label = bytes[0] === 0xfe ? "utf-16be" : bytes[0] === 0xff ? "utf-16le" : "utf-8"
  /** A file may be cut off within a character. @param {boolean} fatal */
  const textOf = (fatal) => new TextDecoder(label, { fatal }).decode(bytes, { stream: true })

  try {
    const text = textOf(true)
    // UTF-16 without a mark can be valid UTF-8, with a null in every other byte.
    if (!text.includes("\0")) return text
  } catch {
    // The error does not tell the line.
  }

  const [before = ""] = textOf(false).replace("\0", "\ufffd").split("\ufffd", 1)
  throw new Error(`its line ${before.split("\n").length} is not UTF-8 text: save it as UTF-8`)
}

/** Throws an error that says why, unless the text can be stored. @param {string} file @returns {Transcript[]} */
export function transcriptsIn(file) {
  const values = valuesIn(file)
  if (values.length === 0) throw new Error("it has no messages or other events")
  const { traces, rest } = splitTraces(values)
  /** @type {Transcript[]} */
  const exported = traces.map((events) => ({ kind: "otlp", events, attributes: "{}" }))
  const others = rest.length > 0 ? runsIn(rest) : []
  if (others.length > RUNS_MAX) throw new Error(`it has more than ${RUNS_MAX} runs`)
  if (others.some(({ events }) => events.some(isTooLarge))) throw new Error("it has an event of more than 16 MiB")
  return [...exported, ...others]
}

/** @param {string} event */
const isTooLarge = (event) => event.length > EVENT_BYTES_MAX / 3 && new Blob([event]).size > EVENT_BYTES_MAX

/** @param {string[]} values @returns {Transcript[]} */
function runsIn(values) {
  const isRuns = values.every((value) => contentsOf(value))
  const all = isRuns ? values.flatMap((value) => contentsOf(value) ?? []) : [{ events: values, own: [] }]
  const transcripts = all.flatMap(byTrace).map(describe)
  if (transcripts.some(({ kind }) => kind === "run")) return transcripts
  return [{ kind: "events", events: values.length === 1 ? values.flatMap(eventsOf) : values, attributes: "{}" }]
}

/** The contents of a value that is a whole run. @param {string} value @returns {Contents | undefined} */
function contentsOf(value) {
  const events = atifEvents(value)
  if (events) return { events, own: [] }
  const all = fields(value)
  // An event has a type or a role; a run around its events has neither.
  if (all.has("type") || all.has("role")) return undefined
  const key = LISTS.find((key) => all.get(key)?.[0] === "[")
  return key ? unwrap(value, key) : undefined
}

/** An object of an unknown format is divided at its longest list of objects. @param {string} value */
function eventsOf(value) {
  const lists = [...fields(value)].filter(([, member]) => /^\[\s*\{/.test(member))
  const [longest] = lists.toSorted(([, a], [, b]) => b.length - a.length)
  return longest && value[0] === "{" ? unwrap(value, longest[0]).events : [value]
}

/** Divides the events of downloaded traces. @param {Contents} contents @returns {Contents[]} */
function byTrace({ events, own }) {
  const isStored = (/** @type {string} */ event) => /^"(span|log)"$/.test(fields(event).get("type") ?? "")
  if (events.length === 0 || !events.every(isStored)) return [{ events, own }]
  const traces = Map.groupBy(events, (event) => fields(event).get("trace_id"))
  return Array.from(traces.values(), (events) => ({ events, own }))
}

/**
 * The events of a run. Its other members become a last event, and the small ones also attributes.
 * @param {string} value @param {string} key
 */
function unwrap(value, key) {
  const all = fields(value)
  const events = elements(all.get(key))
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

/** @param {Contents} contents @returns {Transcript} */
function describe({ events, own }) {
  const run = runOf(
    events.map((text, at) => ({ kind: "json", text, offset: `${at}`, next: `${at}+`, time: undefined })),
  )
  const computed = run.format === "otel" ? traceAttributesOf(run) : attributesOf(run)
  const attributes = objectOf(new Map([...own, ...members(JSON.stringify(computed))]))
  return { kind: run.isAgent ? "run" : "events", events, attributes }
}

/** Its text on one line. @param {import("./model.js").Item | undefined} item @param {number} length */
function line(item, length) {
  const text = item ? textOf(item).trim() : ""
  // Some agents put the task into tags. Elsewhere, a tag is a part of the text.
  const bare = text.startsWith("<") ? text.replace(/<\/?[\w-]+>/g, " ") : text
  return cut(bare.replace(/\s+/g, " ").trim(), length).toWellFormed() || undefined
}

/** @param {import("./model.js").Run} run */
function attributesOf(run) {
  const { tokens, model, durationMs } = totalsOf(run)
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
