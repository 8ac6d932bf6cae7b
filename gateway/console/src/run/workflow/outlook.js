// Adds to a workflow what only the server knows: the error of its latest attempt, its next attempt, its dead letters and its timers.
// None of them has an event, so their items are in `run.outlook`, which is built anew after each change. Pure.

import { toSecond } from "../../lib/format.js"
import { bytesAt } from "../../lib/offsets.js"
import { textOf } from "../model.js"
import { fail, workflowMemory } from "./steps.js"

/**
 * @typedef {import("../model.js").Run} Run
 * @typedef {import("../model.js").Item} Item
 * @typedef {import("../../api/subscriptions.js").Failures} Failures
 * @typedef {{ timers?: import("../../api/stream.js").Timers | undefined, failures?: Failures | undefined }} Reports
 */

const COMPARED_LENGTH = 60

/** `reportedAt` is where the run ended when the failures were read. @returns {Reports & { reportedAt: string }} */
const latestReports = () => ({ reportedAt: "" })

/**
 * Takes the latest answer of the server. The same object again changes nothing.
 * @template {keyof Reports} K
 * @param {Run | undefined} run @param {K} kind @param {Reports[K]} report
 */
export function observe(run, kind, report) {
  if (!run?.isWorkflow) return

  const reports = run.memory(latestReports)
  if (reports[kind] === report) return

  Object.assign(reports, { [kind]: report })
  if (kind === "failures") reports.reportedAt = run.place.next
  run.version += 1
  buildOutlook(run)
}

/** @param {Run} run */
export function buildOutlook(run) {
  const { timers, failures } = run.memory(latestReports)
  const { unfinished, lastEventAt = 0 } = run.memory(workflowMemory)
  const now = Math.max(lastEventAt, timers?.now ?? 0)
  run.outlook = []

  for (const dead of failures?.letters ?? []) addLetter(run, dead)
  for (const retry of failures?.retries ?? []) addRetry(run, retry, now)

  for (const attempt of unfinished.values()) {
    if (attempt.isOpen) attempt.endedAt = now
  }

  // An idle timer watches a writer. The run does not wait for it.
  const awaited = timers?.timers.filter(({ idleMs, dueAt }) => idleMs === undefined && dueAt > lastEventAt) ?? []
  for (const { id, dueAt } of awaited) {
    addWaitAhead(run, "waiting", `for ${id}, until ${toSecond(dueAt)}`, lastEventAt, Math.min(now, dueAt))
  }
}

/** @param {Run} run @param {import("../../api/subscriptions.js").Retry} retry @param {number} now */
function addRetry(run, { subscription, link }, now) {
  const { attempts: failedCount = 0, retry_at: retryAt, reason, holder } = link
  const attempts = attemptsOn(run, subscription.id, link.acked_offset)

  // An attempt that holds the lease, has a higher number, or began after the pause or the report, is not the one that has failed.
  const { reportedAt } = run.memory(latestReports)
  const reported = attempts.filter(({ first, isOpen, attempt = 0, startedAt = 0 }) => {
    if ((holder && isOpen) || attempt > failedCount) return false
    return first <= reportedAt && startedAt <= (retryAt || Infinity)
  })

  const failed = reported.at(-1)
  const hasNoEnd = failed !== undefined && lacksEnd(failed)
  // An earlier report may have named the error already.
  const isExplained = failed !== attempts.at(-1) && failed?.parts.length === 1
  if (hasNoEnd && !isExplained) fail(failed, reason)

  const isRetrying = holder !== undefined || reported.length < attempts.length
  if (isRetrying) return

  if (hasNoEnd) failed.endedAt = now
  else if (!hasError(failed, reason)) addAhead(run, "error", `attempt ${failedCount}`, reason ?? "")

  const dueAt = Math.max(now, retryAt ?? 0)
  addWaitAhead(run, "next attempt", dueAt > now ? `at ${toSecond(dueAt)}` : "when a worker is free", now, dueAt)
}

/** @param {Run} run @param {import("../../api/subscriptions.js").DeadEvent} dead */
function addLetter(run, { subscription, letter }) {
  const { offset = "", time, reason } = letter

  // Later attempts belong to a replay.
  const failed = attemptsOn(run, subscription.id, offset).findLast(({ startedAt = 0 }) => startedAt <= (time ?? Infinity))
  if (failed && lacksEnd(failed)) {
    fail(failed, reason)
    failed.endedAt = time ?? failed.startedAt
  }

  addAhead(run, "error", "dead letter", reason ?? "")
}

/** @param {Item} attempt */
const lacksEnd = (attempt) => attempt.outcome !== "done" && attempt.outcome !== "cancelled" && !attempt.hasRecordedFailure

/** Whether an attempt shows this reason already. The server keeps only its beginning. @param {Item} [attempt] @param {string} [reason] */
function hasError(attempt, reason = "") {
  if (!attempt?.hasRecordedFailure) return false
  return reason === "" || beginningOf(textOf(attempt)) === beginningOf(reason)
}

/** @param {string} text */
const beginningOf = (text) => text.replace(/\s+/g, " ").trim().slice(0, COMPARED_LENGTH)

/** The attempts of the steps for the event at an offset. @param {Run} run @param {string} subscription @param {string} offset */
function attemptsOn(run, subscription, offset) {
  if (!offset) return []
  return run.memory(workflowMemory).attempts.get(`${subscription}@${bytesAt(offset)}`) ?? []
}

/** An item without a time, after the last event. @param {Run} run @param {Item["kind"]} kind @param {string} title @param {string} text */
function addAhead(run, kind, title, text) {
  const { next } = run.place

  /** @type {Item} */
  const item = {
    key: `ahead/${run.outlook.length}`,
    kind,
    title,
    parts: [{ kind: "text", text }],
    offset: next,
    first: next,
    last: next,
    startedAt: undefined,
    endedAt: undefined,
    parent: undefined,
    isFailed: kind === "error",
  }
  run.outlook.push(item)
  return item
}

/** @param {Run} run @param {string} title @param {string} text @param {number} startedAt @param {number} endedAt */
function addWaitAhead(run, title, text, startedAt, endedAt) {
  Object.assign(addAhead(run, "span", title, text), { role: "wait", startedAt, endedAt })
}
