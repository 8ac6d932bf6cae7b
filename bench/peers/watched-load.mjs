// One measurement for watched.py: paces tokens, checks what readers get, and prints the figures as JSON.
// This part is the same for all servers. Any exception ends the process, and so fails the benchmark.
import { readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"

import { CLIENTS, SLOTS } from "./watched-clients.mjs"

const TOKENS_PER_SECOND = 40
const STEPS_PER_SECOND = TOKENS_PER_SECOND * SLOTS
const WARMUP_STEPS = STEPS_PER_SECOND
const PATIENCE_MS = 30_000
const CLOCK_TICK_US = 10_000
const TOKEN = /"run":(\d+),"n":(\d+)}/g

/** @type {{ url: string, pids: number[], runs: number, readers: number, seconds: number }} */
const load = JSON.parse(process.argv[2])
const runs = Array.from({ length: load.runs }, (_, id) => ({ id, sent: 0, received: 0 }))
const slots = Array.from({ length: SLOTS }, (_, slot) => runs.filter((run) => run.id % SLOTS === slot))
/** When the tokens of each step were due. A step has one token for each run of one slot. */
const dueTimes = []
const delays = []
let sent = 0
let acknowledged = 0

const [protocol, addresses] = load.url.split("//")
const ports = addresses.split(",").map((address) => Number(address.split(":")[1]))
const client = new CLIENTS[protocol](ports, (count) => (acknowledged += count))

function sendStep(due) {
  const slot = dueTimes.length % SLOTS
  dueTimes.push(due)
  const tokens = []
  for (const run of slots[slot]) {
    const json = `{"type":"text-delta","id":"m1","delta":" word","run":${run.id},"n":${run.sent}}`
    tokens.push({ run: run.id, json })
    run.sent += 1
  }
  sent += tokens.length
  client.append(tokens, slot)
}

function receive(run, text) {
  const now = performance.now()
  for (let token = TOKEN.exec(text); token; token = TOKEN.exec(text)) {
    if (Number(token[1]) !== run.id || Number(token[2]) !== run.received) {
      throw new Error(`run ${run.id} expected token ${run.received}, and got token ${token[2]} of run ${token[1]}`)
    }
    const step = run.received * SLOTS + (run.id % SLOTS)
    if (step >= WARMUP_STEPS) delays.push(now - dueTimes[step])
    run.received += 1
  }
}

/** Returns false, and stops early, once the tokens of a whole second lack their acknowledgement. */
async function sendSteps(count, began) {
  for (let step = 0; step < count; step++) {
    const due = began + (dueTimes.length * 1000) / STEPS_PER_SECOND
    const waitMs = Math.floor(due - performance.now())
    // Timers count whole milliseconds. Waking early keeps their rounding out of the delays.
    if (waitMs > 0) await sleep(waitMs)
    if (sent - acknowledged > load.runs * TOKENS_PER_SECOND) return false
    sendStep(Math.min(due, performance.now()))
  }
  return true
}

async function follow(chosen) {
  for (const run of chosen) await client.follow(run.id, (text) => receive(run, text))
}

async function drain(followed) {
  while (acknowledged < sent || followed.some((run) => run.received < run.sent)) await sleep(5)
}

function cpuTicks(pid) {
  const stat = readFileSync(`/proc/${pid}/stat`, "latin1")
  const fields = stat.slice(stat.lastIndexOf(")") + 2).split(" ")
  return Number(fields[11]) + Number(fields[12])
}

function usage() {
  const ticks = load.pids.reduce((sum, pid) => sum + cpuTicks(pid), 0)
  const { user, system } = process.cpuUsage()
  return { serverUs: ticks * CLOCK_TICK_US, generatorUs: user + system, acknowledged }
}

async function measure() {
  const followed = runs.slice(0, load.readers)
  await follow(followed)
  const began = performance.now()
  await sendSteps(WARMUP_STEPS, began)
  const before = usage()
  const keptUp = await sendSteps(load.seconds * STEPS_PER_SECOND, began)
  await drain(followed)
  const after = usage()
  const tokens = after.acknowledged - before.acknowledged
  const costs = {
    server_cpu_us: rounded((after.serverUs - before.serverUs) / tokens),
    generator_cpu_us: rounded((after.generatorUs - before.generatorUs) / tokens),
  }
  if (!keptUp) return costs
  const sorted = Float64Array.from(delays).sort()
  const quantile = (share) => rounded(sorted[Math.floor(sorted.length * share)])
  return { ...costs, p50_ms: quantile(0.5), p99_ms: quantile(0.99) }
}

/** Reads the runs that had no reader. One more token in each run reveals a repetition of the last measured one. */
async function verify() {
  for (let slot = 0; slot < SLOTS; slot++) sendStep(performance.now())
  await follow(runs.slice(load.readers))
  await drain(runs)
}

function rounded(value) {
  return Number(value.toPrecision(3))
}

function giveUp() {
  const received = runs.reduce((sum, run) => sum + run.received, 0)
  throw new Error(`timed out with ${sent} tokens sent, ${acknowledged} acknowledged and ${received} received`)
}

setTimeout(giveUp, load.seconds * 1000 + PATIENCE_MS)
await client.create(load.runs)
const figures = await measure()
await verify()
console.log(JSON.stringify(figures))
process.exit(0)
