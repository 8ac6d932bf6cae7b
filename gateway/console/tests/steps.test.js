// The model of a workflow: its attempts and waits, and what the reports of the server add to it.

import assert from "node:assert/strict"
import { test } from "node:test"

import { addEvents, runOf } from "../src/run/formats.js"
import { textOf } from "../src/run/model.js"
import { treeOf } from "../src/run/tree.js"
import { observe } from "../src/run/workflow/outlook.js"

const EPOCH = Date.UTC(2030, 0, 1)
const offsetOf = (index) => `${"0".repeat(16)}_${String(index).padStart(16, "0")}`

/** Each event has one byte, and its time in milliseconds. */
function entriesOf(timed, first = 0) {
  return timed.map(([ms, event], index) => {
    const position = first + index
    return { offset: offsetOf(position), next: offsetOf(position + 1), time: EPOCH + ms, kind: "json", text: JSON.stringify(event) }
  })
}

const started = (stepName, more) => ({ type: "STEP_STARTED", stepName, event: "runs@0", ...more })
const finished = (stepName, more) => ({ type: "STEP_FINISHED", stepName, event: "runs@0", ...more })
const failed = (stepName, error, more) => ({ type: "STEP_FAILED", stepName, event: "runs@0", error, ...more })
const PLACED = [0, { type: "placed" }]

function linesOf(run) {
  return [...run.items, ...run.outlook].map((item) => {
    const words = [item.title, item.attempt, item.outcome, item.gist ?? textOf(item)]
    return words.filter(Boolean).join(" ")
  })
}

function retryOf(link) {
  return { retries: [{ subscription: { id: "runs" }, link: { acked_offset: offsetOf(0), attempts: 1, ...link } }], letters: [] }
}

test("a durable run has a row for each attempt, event and wait", () => {
  const events = [
    [0, { role: "user", content: "Write" }],
    [10, started("draft")],
    [900, { type: "TEXT_MESSAGE_CHUNK", messageId: "m", delta: "Dear" }],
    [910, finished("draft", { result: "Dear" })],
    [920, { type: "asked", status: "waiting" }],
    [5000, { type: "approved" }],
    [5010, started("send", { event: "runs@5" })],
    [5020, failed("send", "away", { event: "runs@5" })],
    [7000, started("send", { event: "runs@5" })],
    [7010, finished("send", { event: "runs@5" })],
    [7020, { type: "RUN_FINISHED", status: "done" }],
    [90_000, { role: "user", content: "Thanks" }],
  ]
  const run = runOf(entriesOf(events))

  assert.deepEqual(linesOf(run), [
    "user Write",
    "draft 1 done Dear",
    "assistant Dear",
    "asked status: waiting",
    "wait until approved",
    "approved",
    "send 1 failed away",
    "wait until send",
    "send 2 done",
    "finished status: done",
    "user Thanks",
  ])
  assert.equal(run.items[2].parent, run.items[1])
  assert.equal(run.items[4].endedAt - run.items[4].startedAt, 4080)
})

test("the steps of AG-UI make no workflow", () => {
  assert.equal(runOf(entriesOf([[0, { type: "STEP_STARTED", stepName: "plan" }]])).isWorkflow, false)
})

test("an attempt fails only if its worker goes on without its result", () => {
  const lines = (...events) => linesOf(runOf(entriesOf(events.map((event) => [0, event]))))

  assert.deepEqual(lines(started("a"), finished("a"), started("a")), ["a 1 done"])
  assert.deepEqual(lines(started("a"), started("b", { event: "mail@0" })), ["a 1", "b 1"])
  assert.deepEqual(lines(started("a"), started("b")), ["a 1 failed", "b 1"])
  assert.deepEqual(lines(started("a"), finished("a", { interrupted: true })), ["a 1 cancelled"])
  assert.deepEqual(lines(started("a"), { type: "RUN_FINISHED", status: "stopped" }), ["a 1 cancelled", "finished status: stopped"])
  assert.deepEqual(lines(started("a"), failed("a", "caught"), started("b")), ["a 1 failed caught", "b 1"])
  assert.deepEqual(lines(finished("a", { result: { sum: 3 } })), ["a 1 done sum: 3"])
})

test("a report of the subscription gives the latest attempt its error, and is outdated by the next attempt", () => {
  const run = runOf(entriesOf([PLACED, [10, started("send")]]))

  observe(run, "failures", retryOf({ retry_at: EPOCH + 60_000, reason: "away" }))
  assert.match(linesOf(run).join("\n"), /^placed\nsend 1 failed away\nnext attempt at \d{4}-/)

  // An operator has ended the pause early.
  addEvents(run, entriesOf([[20, started("send")]], 2))
  assert.deepEqual(linesOf(run), ["placed", "send 1 failed away", "send 2"])
})

test("a failure outside of a step is not blamed on one", () => {
  const run = runOf(entriesOf([PLACED, [10, started("send")], [20, finished("send")]]))

  observe(run, "failures", retryOf({ reason: "no timer" }))
  assert.deepEqual(linesOf(run), ["placed", "send 1 done", "attempt 1 no timer", "next attempt when a worker is free"])
})

test("an attempt that holds the lease has not failed", () => {
  const run = runOf(entriesOf([PLACED, [10, started("send")], [20, started("send")]]))

  observe(run, "failures", retryOf({ holder: "a", reason: "away" }))
  assert.deepEqual(linesOf(run), ["placed", "send 1 failed away", "send 2"])
})

test("a recorded error stays with its step, whatever the subscription reports later", () => {
  const run = runOf(entriesOf([PLACED, [10, started("send")], [20, failed("send", "no\nconnection")]]))

  observe(run, "failures", retryOf({ reason: "no connection" }))
  assert.deepEqual(linesOf(run), ["placed", "send 1 failed no\nconnection", "next attempt when a worker is free"])

  observe(run, "failures", retryOf({ attempts: 2, reason: "before the step" }))
  assert.deepEqual(linesOf(run).slice(1, 3), ["send 1 failed no\nconnection", "attempt 2 before the step"])

  const letter = { offset: offsetOf(0), time: EPOCH + 60_000, reason: "before the step" }
  observe(run, "failures", { retries: [], letters: [{ subscription: { id: "runs" }, letter }] })
  assert.deepEqual(linesOf(run).slice(1), ["send 1 failed no\nconnection", "dead letter before the step"])
  assert.equal(run.items[1].endedAt - run.items[1].startedAt, 10)
})

test("a report of a crash does not change the attempt that was stopped after it", () => {
  const run = runOf(entriesOf([PLACED, [10, started("answer")], [20, started("answer")], [30, finished("answer", { interrupted: true })]]))

  observe(run, "failures", retryOf({ reason: "the lease has expired" }))
  assert.deepEqual(linesOf(run), ["placed", "answer 1 failed the lease has expired", "answer 2 cancelled"])
})

test("a second attempt stands under its question, although another question came before it", () => {
  const [first, second] = ["One", "Two"].map((content) => ({ role: "user", content }))
  const end = { type: "RUN_FINISHED", status: "done" }
  const events = [first, started("answer"), second, started("answer"), finished("answer"), end, started("answer", { event: "runs@2" })]
  const run = runOf(entriesOf(events.map((event) => [0, event])))

  assert.deepEqual(linesOf({ items: treeOf(run).roots.map(({ item }) => item), outlook: [] }), [
    "user One",
    "answer 1 failed",
    "answer 2 done",
    "finished status: done",
    "user Two",
    "answer 1",
  ])
})

test("the wait for an approval begins with its draft, also if another turn came between", () => {
  const events = [
    [0, started("answer")],
    [100, finished("answer")],
    [100, { type: "RUN_FINISHED", turn: "a", status: "waiting" }],
    [10_000, { role: "user", turn: "b", content: "Who is she?" }],
    [10_400, { type: "RUN_FINISHED", turn: "b", status: "done" }],
    [12_100, { type: "approved", turn: "c", draft: "a" }],
  ]
  const waits = runOf(entriesOf(events)).items.filter(({ role }) => role === "wait")

  assert.deepEqual(waits.map((wait) => [textOf(wait), wait.endedAt - wait.startedAt]), [["until approved", 12_000]])
})
