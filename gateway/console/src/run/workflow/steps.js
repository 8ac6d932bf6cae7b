// Adds the events of a workflow to its run: an item for each attempt of `event.step`, for each other event, and for each wait. Pure.
//
// An attempt ends with its error or its result. One whose worker dies has no end, which shows only when another worker goes on:
//
//   {"type":"STEP_STARTED","stepName":"send","event":"runs@467"}
//   {"type":"STEP_FAILED","stepName":"send","event":"runs@467","error":"no connection"}
//   {"type":"STEP_STARTED","stepName":"send","event":"runs@467"}
//   {"type":"STEP_STARTED","stepName":"send","event":"runs@467"}
//   {"type":"STEP_FINISHED","stepName":"send","event":"runs@467","result":"sent"}

import { hasRandomId } from "../../lib/format.js"
import { firstMembers, isJson, parse, plain, stringify } from "../../lib/json.js"
import { bytesAt } from "../../lib/offsets.js"
import { endChunks } from "../deltas.js"

/**
 * @typedef {import("../model.js").Run} Run
 * @typedef {import("../model.js").Item} Item
 * @typedef {import("../model.js").Json} Json
 */

/** A shorter time between two events is no wait. */
const WAIT_MS_MIN = 500
/** So many events of one type in a row are one note. */
const REPEATS_MAX = 50
const GIST_FIELDS_MAX = 8
const RECORD_TYPES = ["STEP_STARTED", "STEP_FAILED", "STEP_FINISHED"]

export const workflowMemory = () => ({
  /** The attempts of all steps, by the key of the event that their handler works on. @type {Map<string, Item[]>} */
  attempts: new Map(),
  /** The attempt without an end, by subscription. A subscription runs one step of a stream at a time. @type {Map<string, Item>} */
  unfinished: new Map(),
  /** The time of the last event. @type {number | undefined} */
  lastEventAt: undefined,
  /** Since when each turn of a chat waits, by its id. @type {Map<unknown, number>} */
  waitingTurns: new Map(),
  /** The cause of the latest attempt, which the end of a turn belongs to. @type {number | undefined} */
  cause: undefined,
})

/** @param {Json} event */
function isRecord(event) {
  return RECORD_TYPES.includes(event?.type) && typeof event.stepName === "string" && typeof event.event === "string"
}

/** Whether `event.step` has written an event. The steps of AG-UI lack the member `event`. @param {{ text: string }} entry */
export function isStepRecord({ text }) {
  return text.includes('"stepName"') && isJson(text) && isRecord(parse(text))
}

/** @type {import("../model.js").Format} */
export function workflow(run, event) {
  if (!run.isWorkflow) return false

  if (event.type === "RUN_FINISHED" && typeof event.status === "string") addEnd(run, event.status)
  // AG-UI has the other members of an end.
  if (!isRecord(event)) return false

  endChunks(run)
  if (event.type === "STEP_STARTED") startAttempt(run, event)
  else if (event.type === "STEP_FAILED") failAttempt(run, event)
  else finishAttempt(run, event)
  return true
}

/** Adds the wait that an event ends, before the event itself is added. @param {Run} run @param {Json} event @param {string} type */
export function addWait(run, event, type) {
  const state = run.memory(workflowMemory)
  const now = run.place.time
  // Other turns can come between a draft and the approval that names it.
  const awaited = Object.values(event ?? {}).find((value) => state.waitingTurns.has(value))
  const since = state.waitingTurns.get(awaited) ?? state.lastEventAt

  state.lastEventAt = now
  state.waitingTurns.delete(awaited)
  if (event?.status === "waiting" && event.turn && now !== undefined) state.waitingTurns.set(event.turn, now)

  if (since === undefined || now === undefined || now - since < WAIT_MS_MIN) return
  // An attempt has a bar of its own, and a chat does not wait for its next question.
  if (awaited === undefined && (state.unfinished.size > 0 || event?.role === "user")) return

  run.parent = undefined
  const wait = run.add("span", "wait", `until ${isRecord(event) ? event.stepName : type || "the next event"}`)
  wait.role = "wait"
  wait.startedAt = since
  if (isRecord(event)) wait.cause = causeOf(event.event)
}

/** An event of the application, such as an approval or the end of a sleep. @param {Run} run @param {string} type @param {string} json */
export function addSignal(run, type, json) {
  const title = type || "event"
  const last = run.items.at(-1)

  if (last?.kind === "note" && last.title === title && last.parts.length < REPEATS_MAX) {
    run.touch(last).parts.push({ kind: "json", text: json })
    last.gist = `${last.parts.length} events`
    return
  }

  const note = run.add("note", title, [{ kind: "json", text: json }])
  note.gist = gistOf(json, type)
}

/** The members that tell a reader something, on one line. @param {string} json @param {string} [type] */
function gistOf(json, type) {
  if (json[0] !== "{" || !isJson(json)) return json

  const members = firstMembers(json, GIST_FIELDS_MAX).map(([key, value]) => ({ key, text: plain(value).slice(0, 200) }))
  const telling = members.filter(({ text }) => text !== type && !hasRandomId(text))
  return telling.map(({ key, text }) => `${key}: ${text}`).join("  ")
}

/** @param {Run} run @param {Json} record */
function startAttempt(run, { stepName, event: key }) {
  const { attempts, unfinished } = run.memory(workflowMemory)
  const ofEvent = attempts.get(key) ?? []
  const ofStep = ofEvent.filter(({ title }) => title === stepName)

  // The worker before has finished the step just before this one fenced it, so the action is not called again.
  if (ofStep.some(({ outcome }) => outcome === "done")) return

  const subscription = subscriptionOf(key)
  const previous = unfinished.get(subscription)
  const isRetry = previous !== undefined && ofEvent.includes(previous)
  if (previous) fail(previous)
  if (isRetry) previous.endedAt = run.place.time

  const attempt = run.add("span", stepName)
  attempt.role = "step"
  attempt.attempt = ofStep.length + 1
  attempt.isOpen = true
  attempt.cause = causeOf(key)
  run.memory(workflowMemory).cause = attempt.cause

  attempts.set(key, ofEvent)
  ofEvent.push(attempt)
  unfinished.set(subscription, attempt)
  run.attempt = attempt
}

/** Ends the attempt that a record belongs to, and returns it. @param {Run} run @param {Json} record */
function endAttempt(run, record) {
  const { attempts, unfinished } = run.memory(workflowMemory)
  let attempt = attempts.get(record.event)?.findLast(({ title }) => title === record.stepName)

  if (!attempt) {
    attempt = run.add("span", record.stepName)
    Object.assign(attempt, { role: "step", attempt: 1, isCut: true })
  }

  run.end(attempt)
  unfinished.delete(subscriptionOf(record.event))
  run.attempt = undefined
  return attempt
}

/** @param {Run} run @param {Json} record */
function failAttempt(run, record) {
  const attempt = endAttempt(run, record)

  fail(attempt, typeof record.error === "string" ? record.error : undefined)
  attempt.hasRecordedFailure = true
}

/** @param {Run} run @param {Json} record */
function finishAttempt(run, record) {
  const attempt = endAttempt(run, record)

  attempt.isFailed = false
  attempt.isCancelled = record.interrupted === true
  attempt.outcome = attempt.isCancelled ? "cancelled" : "done"
  attempt.parts = []
  delete attempt.gist
  if (record.result === undefined) return

  const isText = typeof record.result === "string"
  const text = isText ? record.result : stringify(record.result)
  attempt.parts = [{ kind: isText ? "text" : "json", text }]
  if (!isText) attempt.gist = gistOf(text)
}

/** The end of a run, or of one turn of a chat. @param {Run} run @param {string} status */
function addEnd(run, status) {
  const { unfinished, cause } = run.memory(workflowMemory)

  for (const attempt of unfinished.values()) {
    if (status === "stopped" && !attempt.isFailed) Object.assign(attempt, { outcome: "cancelled", isCancelled: true, isOpen: false })
    else fail(attempt)
    attempt.endedAt = run.place.time
  }
  unfinished.clear()
  run.attempt = undefined

  run.add(status === "failed" ? "error" : "note", "finished", `status: ${status}`).cause = cause
  // A turn that was stopped in the queue ends without an attempt.
  run.memory(workflowMemory).cause = undefined
}

/** Keeps an error that is known already, unless there is a newer one. @param {Item} attempt @param {string} [error] */
export function fail(attempt, error) {
  if (error) attempt.parts = [{ kind: "text", text: error }]
  Object.assign(attempt, { outcome: "failed", isFailed: true, isOpen: false })
}

/** @param {string} key Of an event, such as `runs@467`. */
const subscriptionOf = (key) => key.slice(0, key.lastIndexOf("@"))

/** @param {string} key Of an event. */
const causeOf = (key) => Number(key.slice(key.lastIndexOf("@") + 1))

/**
 * The items with each attempt under its own question. A stream has it after all questions that came before it began.
 * @param {Item[]} items
 */
export function byQuestion(items) {
  /** The bytes before each question. @type {number[]} */
  const questions = []
  /** @type {Map<Item | undefined, number>} */
  const turns = new Map()

  for (const item of items) {
    if (item.kind === "message" && item.title === "user") questions.push(bytesAt(item.offset))

    const { parent, cause = Infinity } = item
    turns.set(item, turns.get(parent) ?? questions.findLastIndex((at) => at <= cause))
  }

  return items.toSorted((a, b) => (turns.get(a) ?? 0) - (turns.get(b) ?? 0))
}
