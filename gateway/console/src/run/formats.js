// Turns events into the model of a run. A new format is a function in `FORMATS`. Pure.
//
// The browser builds the model, so the server learns no format, and a new format also reads old streams.

import { isJson, parse, stringify } from "../lib/json.js"
import { agUi, aiSdk, modelChunks } from "./deltas.js"
import { channelsAt, langGraph } from "./langgraph.js"
import { text } from "./messages.js"
import { Run, conversationAt } from "./model.js"
import { claude, wrapped } from "./sessions.js"
import { atif } from "./sessions/atif.js"
import { codexExec, codexRollout } from "./sessions/codex.js"
import { gemini } from "./sessions/gemini.js"
import { openHands, openHandsSdk } from "./sessions/openhands.js"
import { shareGpt } from "./sessions/sharegpt.js"
import { arrange, openAiTrace, openTelemetry } from "./traces.js"
import { buildOutlook } from "./workflow/outlook.js"
import { addSignal, addWait, isStepRecord, workflow } from "./workflow/steps.js"

/**
 * @typedef {import("../api/stream.js").Entry} Entry
 * @typedef {import("./model.js").Json} Json
 */

/** The type of the event, and the attribute `error`, that the liveness timer of a dead writer leaves. */
export const ABANDONED = "abandoned"
export const ABANDONED_MEANING = "The writer gave no sign of life in time."

const FORMATS = [
  abandonment,
  workflow,
  agUi,
  aiSdk,
  claude,
  langGraph,
  openAiTrace,
  openTelemetry,
  atif,
  codexRollout,
  codexExec,
  gemini,
  openHandsSdk,
  openHands,
  shareGpt,
  modelChunks,
  wrapped,
]
const TYPE_KEYS = ["type", "event", "event_type", "eventType", "role", "kind", "op", "action", "level"]
/** So many unknown events in a row are one note. */
const OTHERS_MAX = 50
const LATE_MS = 5000

/** The key of the member that says what kind of event this is. @param {(key: string) => boolean} isText */
export const typeKeyOf = (isText) => TYPE_KEYS.find(isText)

/** @param {Entry[]} entries */
export const runOf = (entries) => addEvents(new Run(), entries)

/** @param {Run} run @param {Entry[]} entries */
export function addEvents(run, entries) {
  // The events before the first step belong to the workflow too.
  run.isWorkflow ||= entries.some(isStepRecord)

  for (const { offset, next, time, kind, text } of entries) {
    const event = kind === "json" || (kind === "text" && text[0] === "{" && isJson(text)) ? parse(text) : undefined
    run.enter({ offset, next, time: timeOf(run, ownTime(event), time) })
    if (run.isWorkflow) addWait(run, event, typeOf(event))
    if (event === undefined) addOther(run, {}, kind === "text" ? text : "(binary)", /\bERROR\b/.test(kind === "text" ? text : atob(text)))
    else if (!addPart(run, event)) addEvent(run, event, text)
  }

  arrange(run)
  if (run.isWorkflow) buildOutlook(run)
  return run
}

/** @param {Json} event */
const typeOf = (event) => text(event?.[typeKeyOf((key) => typeof event?.[key] === "string") ?? ""])

/** The state of a run without a fold, as JSON. @param {Run} run @param {string} offset */
export const stateAt = (run, offset) => stringify(run.format === "langgraph" ? channelsAt(run, offset) : conversationAt(run, offset))

/** @param {Run} run @param {Json} event @param {string} json */
function addEvent(run, event, json) {
  try {
    const isKnown = (/** @type {import("./model.js").Format} */ format) => ((run.parent = undefined), format(run, event))
    if (event && typeof event === "object" && FORMATS.some(isKnown)) return
  } catch {
    // It only looks like a known event.
  }
  const isSet = (/** @type {Json} */ value) => !!value && !/^(\[\]|\{\})$/.test(text(value))
  const type = typeOf(event)
  const isError =
    /error/i.test(type) ||
    ["level", "status", "severity"].some((key) => typeof event?.[key] === "string" && /^error$/i.test(event[key])) ||
    ["error", "is_error", "isError"].some((key) => isSet(event?.[key]))
  addOther(
    run,
    { type: [type, event?.subtype ?? event?.payload?.type ?? event?.attachment?.type].map(text).join(" ").trim() },
    json,
    isError,
  )
}

/** An event with further members is the user's own. @type {import("./model.js").Format} */
function abandonment(run, event) {
  if (event.type !== ABANDONED || Object.keys(event).length > 1) return false
  run.add("error", ABANDONED, ABANDONED_MEANING)
  run.endAll()
  return true
}

const others = () => ({ last: /** @type {import("./model.js").Item | undefined} */ (undefined), types: new Set() })

/**
 * An event that no format knows is shown as it is.
 * @param {Run} run @param {{ type?: string }} event @param {string} json @param {boolean} isError
 */
function addOther(run, { type }, json, isError) {
  const state = run.memory(others)
  run.parent = undefined
  if (isError) return void run.add("error", type || "error", [{ kind: "json", text: json }])
  if (run.isWorkflow) return addSignal(run, type ?? "", json)
  if (!state.last || state.last !== run.items.at(-1) || state.last.parts.length >= OTHERS_MAX) {
    Object.assign(state, { last: run.add("note", ""), types: new Set() })
  }
  if (!state.last) return
  if (state.types.size < 4) state.last.title = [...state.types.add(type?.slice(0, 60) || "event")].join(", ")
  // These events are often written long before or after the run, so their times do not count.
  Object.assign(state.last, { last: run.place.next, startedAt: undefined, endedAt: undefined }).parts.push({ kind: "json", text: json })
}

/** The texts of the parts of each large change. */
const parts = () => /** @type {Map<unknown, string[]>} */ (new Map())

/** Our modules store a change that exceeds an append in parts, which count when all are there. @param {Run} run @param {Json} event */
function addPart(run, event) {
  const part = event?.name === "ursula.part" ? event.value : /^(ursula-)?part$/.test(text(event?.type)) ? event : undefined
  if (typeof part?.text !== "string" || typeof part.count !== "number") return false
  const all = run.memory(parts)
  const texts = part.number === 0 ? [] : (all.get(part.count) ?? [])
  all.set(part.count, texts)
  if (part.number === texts.length && texts.push(part.text) === part.count && all.delete(part.count)) {
    const [json, count] = [texts.join(""), run.items.length]
    for (const whole of isJson(json) ? [parse(json)].flat() : []) addEvent(run, whole, json)
    for (const item of run.items.slice(count)) delete item.edit
  }
  return true
}

/** The last time in an event of a run that was stored later than it happened. */
const clock = () => ({ last: /** @type {number | undefined} */ (undefined) })

/**
 * An event without a time of its own has that of its append, unless the other events show that appends came late.
 * @param {Run} run @param {number | undefined} own @param {number | undefined} appended
 */
function timeOf(run, own, appended) {
  const state = run.memory(clock)
  if (own === undefined) return state.last ?? appended
  if (state.last === undefined && Math.abs(own - (appended ?? own)) < LATE_MS) return own
  for (const item of state.last === undefined ? run.items : [])
    if (Math.abs((item.startedAt ?? own) - own) > LATE_MS) item.startedAt = item.endedAt = undefined
  return (state.last = own)
}

/** The time in an event: a date, or seconds or milliseconds since 1970. @param {Json} event */
function ownTime(event) {
  const time = event?.timestamp ?? event?.created_at ?? event?.time
  if (typeof time === "string") return (/^\d{4}-\d\d-\d\d[T ]\d/.test(time) && Date.parse(time)) || undefined
  return typeof time === "number" && time > 1e9 && time < 1e13 ? (time < 1e11 ? time * 1000 : time) : undefined
}
