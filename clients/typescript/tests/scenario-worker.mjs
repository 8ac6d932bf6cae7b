// The worker that the shared scenarios drive. `clients/testing/workers/README.md` has its protocol.

import { EventEmitter, on } from "node:events"
import { readFileSync } from "node:fs"
import { createInterface } from "node:readline"

import { Retry, ursula } from "ursula-client"

const options = JSON.parse(process.argv[2])
const stop = new AbortController()
/** Emits each command under the id of its handler. */
const commands = new EventEmitter()
let calls = 0

function report(name, fields) {
  console.log(JSON.stringify({ report: name, ...fields }))
}

function textOf(error) {
  return error.code ? `${error.code}: ${error.message}` : error.message
}

function token() {
  report("token")
  return readFileSync(options.token_file, "utf8")
}

async function write(task, { id, target, data, finish, close }) {
  try {
    const writer = task.writer(target)
    void writer.append(data)
    if (close) await writer.finish()
    else if (finish) await writer.flush()
    report("wrote", { id })
  } catch (error) {
    report("wrote", { id, error: textOf(error) })
  }
}

async function changeTimer(task, { do: action, id, timer, after_ms: afterMs, data }) {
  try {
    if (action === "set_timer") await task.setTimer(timer, { afterMs, data })
    else await task.cancelTimer(timer)
    report("wrote", { id })
  } catch (error) {
    report("wrote", { id, error: textOf(error) })
  }
}

async function step(task, inbox, { id, name }) {
  const act = () => {
    report("acting", { id })
    return obey(task, inbox)
  }

  try {
    report("stepped", { id, result: await task.step(name, act) })
    report("wrote", { id })
  } catch (error) {
    report("wrote", { id, error: textOf(error) })
  }
}

async function obey(task, inbox) {
  for (;;) {
    const [command] = (await inbox.next()).value
    if (command.do === "succeed") return command.is_nan ? NaN : command.result
    if (command.do === "fail") throw new Error(command.message ?? "scenario failure")
    if (command.do === "retry") throw new Retry({ afterMs: command.after_ms ?? undefined, reason: command.reason })
    if (command.do === "cancel") throw stop.signal.reason

    if (command.do === "step") await step(task, inbox, command)
    else if ("timer" in command) await changeTimer(task, command)
    else await write(task, command)
  }
}

async function handle(task, lost, isOnInterrupt = false) {
  calls += 1
  const id = calls
  const onLoss = () => report("lost", { id })
  lost.addEventListener("abort", onLoss)

  const { stream, data, afterTrim = false } = task
  report("start", { id, stream, data, after_trim: afterTrim, is_on_interrupt: isOnInterrupt, attempt: task.attempt })
  const inbox = on(commands, String(id))
  try {
    await obey(task, inbox)
  } finally {
    lost.removeEventListener("abort", onLoss)
    await inbox.return()
  }
}

function dispatch(command) {
  if ("id" in command) {
    commands.emit(String(command.id), command)
    return
  }
  stop.abort()
  report("stopping")
  if (command.do !== "cancel") return
  for (let id = 1; id <= calls; id += 1) commands.emit(String(id), command)
}

async function work(subscription) {
  const input = createInterface({ input: process.stdin })
  input.on("line", (line) => dispatch(JSON.parse(line)))
  process.stdin.on("end", () => process.exit(0))
  const { worker, concurrency, until_idle: untilIdle, retry, where, interrupt } = options
  const onInterrupt = interrupt && ((task, lost) => handle(task, lost, true))
  try {
    await subscription.work(handle, { worker, concurrency, untilIdle, retry, where, interrupt, onInterrupt, signal: stop.signal })
  } finally {
    // The process then ends by itself, unless the library has left a timer or a request behind.
    process.stdin.destroy()
  }
}

async function call(subscription) {
  const camelCase = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase())
  const settings = Object.entries(options.settings ?? {}).map(([name, value]) => [camelCase(name), value])
  const result = await subscription[options.call](Object.fromEntries(settings))
  return options.call === "info" ? { lease_ttl_ms: result.leaseTtlMs } : undefined
}

commands.setMaxListeners(0)
try {
  const client = ursula(options.url, { token: options.token_file && token, patienceMs: options.retry_for_ms })
  const subscription = client.subscription(options.subscription)
  const result = options.call ? await call(subscription) : await work(subscription)
  report("exit", { result })
} catch (error) {
  report("exit", { error: textOf(error) })
}
