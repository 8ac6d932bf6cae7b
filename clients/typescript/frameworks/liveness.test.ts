// Each module marks a killed run as failed, and no other. `claude-sdk.test.ts` kills the real Claude Agent SDK.
import assert from "node:assert/strict"
import { suite, test } from "node:test"
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"

import { ursula } from "ursula-client"
import type { Stream, Ursula } from "ursula-client"
import { UrsulaAgent } from "ursula-client/ag-ui"
import { UrsulaSessionStore } from "ursula-client/claude"
import { attributes, updateAttributes } from "ursula-client/find"

import { Clock } from "../tests/lib/clock.js"
import { Wire, serverThatRefusesTimers } from "../tests/lib/timers.js"
import { Scripted, answer, gate, isPaused, say } from "./ag-ui-script.js"
import { Backend, question } from "./ai-sdk-world.js"
import { PATIENCE_MS, Program, Server, eventually, freshName, suiteOwner } from "./harness.js"
import type { Owner } from "./harness.js"

const server = await Server.start(suiteOwner())
const refusing = await serverThatRefusesTimers(suiteOwner(), server)
const u = ursula(server.url)
const LONG_MS = 900_000

const freshId = () => freshName().replace("/", "-")
const hasTimer = async (stream: Stream) => (await stream.timers()).timers.length > 0
const keyOf = (sessionId: string) => ({ projectKey: "p", sessionId })
const prompt = () => ({ type: "user", uuid: freshId(), message: { content: "one" } })
const reply = (type: string, stop_reason: string | null) => {
  return { type: "assistant", uuid: freshId(), message: { content: [{ type }], stop_reason } }
}

async function statusOf(stream: Stream): Promise<string> {
  const { status, error } = (await attributes(stream)).attributes
  return error === undefined ? `${status}` : `${status}: ${error}`
}

async function willStop(stream: Stream): Promise<boolean> {
  const [timer] = (await stream.timers()).timers
  return JSON.stringify(timer?.attributes) === '{"status":"stopped"}'
}

const becomes = (stream: Stream, status: string) => eventually(async () => (await statusOf(stream)) === status, status)

interface Module {
  prefix: string
  /** Begins a run that waits for a slow tool. Returns a function that lets it end. */
  begin(t: Owner, client: Ursula, id: string, leaseMs: number): Promise<() => Promise<unknown>>
  /** The same in a process of its own. */
  spawn?(t: Owner, id: string): Promise<Program>
}

const MODULES: Record<string, Module> = {
  "AI SDK": {
    prefix: "chats/",
    async begin(t, client, id, timeoutMs) {
      const backend = await Backend.start(t, client, { timeoutMs })
      backend.holdsTools = true
      await backend.chats.respond(question(id, "use server"), backend.generate)
      await eventually(() => backend.held > 0)
      return () => {
        backend.release()
        return backend.chats.flush()
      }
    },
    async spawn(t, id) {
      const program = Program.start(t, "ai-sdk-backend.ts", [server.url, "1000"])
      await fetch(await program.reached("http"), { method: "POST", body: JSON.stringify(question(id, "hold")) })
      return program
    },
  },
  "AG-UI": {
    prefix: "ag-ui/",
    async begin(t, client, threadId, leaseMs) {
      const { wait, open } = gate()
      t.after(open)
      const agent = new UrsulaAgent(client, { agent: new Scripted(answer(wait)), threadId, leaseMs })
      const ended = say(agent, "one")
      await eventually(() => isPaused(agent) && agent.messages.at(-2)?.content === "one")
      return () => {
        open()
        return ended
      }
    },
    async spawn(t, id) {
      const program = Program.start(t, "ag-ui-agent.ts", [server.url, id, "1000", "hang"])
      await program.reached("stored")
      return program
    },
  },
  Claude: {
    prefix: "claude/p/",
    async begin(_, client, id) {
      const store = new UrsulaSessionStore(client)
      await store.append(keyOf(id), [prompt()])
      await store.append(keyOf(id), [reply("tool_use", "tool_use")])
      return () => store.append(keyOf(id), [reply("text", "end_turn")])
    },
  },
}

suite("a process", { concurrency: true }, () => {
  for (const [name, { prefix, begin, spawn }] of Object.entries(MODULES)) {
    if (!spawn) continue
    test(`of ${name} is marked while it is frozen and when it is killed, until the next run`, async (t) => {
      const id = freshId()
      const stream = u.stream(prefix + id)
      const { child } = await spawn(t, id)
      await eventually(() => hasTimer(stream))
      child.kill("SIGSTOP")
      await becomes(stream, "failed: abandoned")
      child.kill("SIGCONT")
      await becomes(stream, "running")
      await eventually(() => hasTimer(stream))
      child.kill("SIGKILL")
      await becomes(stream, "failed: abandoned")
      const end = await begin(t, u, id, LONG_MS)
      await becomes(stream, "running")
      await end()
      assert.equal(await statusOf(stream), "done")
    })
  }
})

for (const [name, { prefix, begin }] of Object.entries(MODULES)) {
  test(`${name}: a slow tool outlasts an outage of five minutes, and the renewals end with the run`, async (t) => {
    const clock = new Clock(t, name === "Claude" ? 5000 : 200_000)
    const wire = new Wire(server)
    const id = freshId()
    const stream = u.stream(prefix + id)
    const end = await begin(t, wire.client, id, LONG_MS)
    await eventually(() => hasTimer(stream))
    const renewals = () => wire.timerRequests.filter((method) => method === "POST").length
    wire.isDown = true
    await eventually(() => {
      if (renewals() === 0) clock.advance(20_000)
      return renewals() > 1
    })
    clock.advance(330_000)
    const before = renewals()
    await eventually(() => renewals() > before)
    const [pending] = (await stream.timers()).timers
    wire.isDown = false
    await eventually(async () => (await stream.timers()).timers[0]!.dueAt > pending!.dueAt)
    assert.equal(await statusOf(stream), "running")
    await end()
    assert.equal(await statusOf(stream), "done")
    const { length } = wire.timerRequests
    clock.advance(LONG_MS)
    assert.equal(await hasTimer(stream), false)
    assert.equal(wire.timerRequests.length, length)
  })

  test(`${name}: the end of a run removes its mark`, async (t) => {
    const id = freshId()
    const stream = u.stream(prefix + id)
    const end = await begin(t, u, id, LONG_MS)
    await eventually(() => hasTimer(stream))
    await updateAttributes(stream, { status: "failed", error: "abandoned" })
    await end()
    assert.equal(await statusOf(stream), "done")
  })

  test(`${name}: a server that refuses timers gets one request, and nothing is logged`, async (t) => {
    const logs = [t.mock.method(console, "warn"), t.mock.method(console, "error")]
    const wire = new Wire(refusing)
    const id = freshId()
    const end = await begin(t, wire.client, id, LONG_MS)
    await end()
    assert.equal(await statusOf(wire.client.stream(prefix + id)), "done")
    assert.deepEqual(wire.timerRequests, ["PUT"])
    assert.deepEqual([wire.retries, ...logs.map(({ mock }) => mock.callCount())], [0, 0, 0])
  })
}

suite("AG-UI: a thread whose run the server has marked", () => {
  /** A run without a stated lease has that of its reader. */
  async function marked(): Promise<{ threadId: string; stream: Stream }> {
    const threadId = freshId()
    const stream = u.stream(`ag-ui/${threadId}`)
    const messages = [{ type: "RUN_STARTED", threadId, runId: "r" }]
    await stream.create({ messages, attributes: { status: "failed", error: "abandoned", run: "r" } })
    return { threadId, stream }
  }

  /** A client for which the last append is older than any lease. */
  const later = ursula(server.url, {
    fetch: async (input, init) => {
      const isList = String(input).includes("/__ds/timers/") && init?.method === "GET"
      return isList ? Response.json({ now: "2200-01-01T00:00:00Z", timers: [] }) : fetch(input, init)
    },
  })

  test("is read and continued without a wait", { timeout: PATIENCE_MS }, async () => {
    const { threadId, stream } = await marked()
    const agent = new UrsulaAgent(later, { agent: new Scripted(answer()), threadId, leaseMs: LONG_MS })
    const codes: unknown[] = []
    await agent.connectAgent({}, { onRunErrorEvent: ({ event }) => void codes.push(event.code) })
    assert.deepEqual(codes, ["abandoned"])
    await say(agent, "one")
    assert.equal(await statusOf(stream), "done")
  })

  test("is followed if the run has appended within its lease", async () => {
    const { threadId, stream } = await marked()
    let checks = 0
    const send: typeof fetch = async (input, init) => {
      const isAfterList = checks > 0 || String(input).includes("/__ds/timers/")
      const response = await fetch(input, init)
      if (isAfterList && !String(input).includes("live=")) checks += 1
      return response
    }
    const agent = new UrsulaAgent(ursula(server.url, { fetch: send }), { threadId, leaseMs: LONG_MS })
    const types: string[] = []
    const connected = agent.connectAgent({}, { onEvent: ({ event }) => void types.push(event.type) })
    await eventually(() => checks >= 2)
    await stream.append({ type: "RUN_FINISHED", threadId, runId: "r" })
    await connected
    assert.equal(types.at(-1), "RUN_FINISHED")
  })
})

test("AI SDK: a turn that waits for an approval has no timer", async (t) => {
  const id = freshId()
  const { chats, generate } = await Backend.start(t, u)
  await chats.respond(question(id, "use guarded"), generate)
  await chats.flush()
  assert.equal(await statusOf(u.stream(`chats/${id}`)), "done")
  assert.equal(await hasTimer(u.stream(`chats/${id}`)), false)
})

test("a program keeps its own attribute `run`, which is then the condition", async (t) => {
  const id = freshId()
  const options = { attributes: { run: 7 }, timeoutMs: LONG_MS }
  const { chats, generate } = await Backend.start(t, u, options)
  const store = new UrsulaSessionStore(u, options)
  await chats.respond(question(id, "hold"), generate)
  await store.append(keyOf(id), [prompt()])
  for (const stream of [u.stream(`chats/${id}`), u.stream(`claude/p/${id}`)]) {
    await eventually(() => hasTimer(stream))
    assert.deepEqual((await stream.timers()).timers[0]?.while, { status: "running", run: 7 })
  }
  await chats.stop(id)
  await Promise.all([chats.flush(), store.flush()])
})

test("Claude: a store that is dropped without a flush lets its turn stop", async () => {
  setFlagsFromString("--expose-gc")
  const collect: () => void = runInNewContext("gc")
  const id = freshId()
  const stream = u.stream(`claude/p/${id}`)
  const stores = [new UrsulaSessionStore(u)]
  await stores[0]!.append(keyOf(id), [prompt()])
  await eventually(() => hasTimer(stream))
  stores.pop()
  await eventually(async () => {
    collect()
    return willStop(stream)
  })
})

test("Claude: an aborted turn stops after a flush, unless it goes on", async () => {
  const key = keyOf(freshId())
  const store = new UrsulaSessionStore(u)
  const stream = u.stream(store.streamName(key))
  await store.append(key, [prompt()])
  await eventually(() => hasTimer(stream))

  await store.flush()
  assert.ok(await willStop(stream))

  // As if the timer had fired.
  await updateAttributes(stream, { status: "stopped" })
  await store.append(key, [{ type: "custom-title", customTitle: "Mine" }])
  assert.equal(await statusOf(stream), "stopped")

  await store.append(key, [reply("tool_use", null)])
  await eventually(() => hasTimer(stream))
  assert.equal(await statusOf(stream), "running")
  await store.flush()
})

test("Claude: a turn that is aborted after a text without a stop reason does not stay running", async () => {
  const key = keyOf(freshId())
  const store = new UrsulaSessionStore(u)
  const stream = u.stream(store.streamName(key))
  await store.append(key, [prompt(), reply("text", null)])
  await eventually(() => hasTimer(stream))
  assert.deepEqual((await stream.timers()).timers[0]?.attributes, { status: "failed", error: "abandoned" })

  await store.flush()
  assert.ok(await willStop(stream))
})

test("Claude: the end of a turn leaves the timer of a later one", async () => {
  const key = keyOf(freshId())
  const store = new UrsulaSessionStore(u)
  const stream = u.stream(store.streamName(key))
  await store.append(key, [prompt()])
  await eventually(() => hasTimer(stream))

  // Another process begins the next turn.
  const later = { status: "running", run: "later" }
  const mark = { status: "failed", error: "abandoned" }
  await updateAttributes(stream, later)
  await stream.setTimer("alive", { idleMs: LONG_MS, attributes: mark, while: later })
  await store.flush()

  assert.deepEqual((await stream.timers()).timers.map((timer) => timer.attributes), [mark])
})

const ORDERLY_ENDS = [
  ["the exit after an answer without a stop reason", [reply("text", null), { type: "cost-state" }], "done"],
  ["the exit of the SDK's program", [{ type: "cost-state" }], "stopped"],
  ["a stop by a hook", [{ type: "attachment", attachment: { type: "hook_stopped_continuation" } }], "stopped"],
] as const
for (const [name, entries, status] of ORDERLY_ENDS) {
  test(`Claude: ${name} cancels the timer, and only a message sets it again`, async () => {
    const key = keyOf(freshId())
    const wire = new Wire(server)
    const store = new UrsulaSessionStore(wire.client)
    const stream = u.stream(store.streamName(key))
    await store.append(key, [prompt()])
    await eventually(() => hasTimer(stream))
    await store.append(key, [...entries])
    await store.append(key, [{ type: "last-prompt" }])
    await eventually(async () => !(await hasTimer(stream)))
    assert.equal(await statusOf(stream), status)
    assert.deepEqual(wire.timerRequests, ["PUT"])
    await store.append(key, [reply("tool_use", null)])
    await eventually(() => hasTimer(stream))
    await store.flush()
  })
}
