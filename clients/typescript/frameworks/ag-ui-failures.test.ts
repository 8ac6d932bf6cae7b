// `ursula-client/ag-ui` when processes die, compete, or cannot store.
import assert from "node:assert/strict"
import { test } from "node:test"

import { ursula } from "ursula-client"
import { UrsulaAgent } from "ursula-client/ag-ui"

import { Scripted, answer, eventsOf, gate, isPaused, say, texts } from "./ag-ui-script.js"
import type { Loose } from "./ag-ui-script.js"
import { Key, Program, Proxy, Server, eventually } from "./harness.js"

const threadId = "thread"

async function stored({ url }: Server): Promise<UrsulaAgent> {
  const reader = new UrsulaAgent(url, { threadId })
  await reader.connectAgent()
  return reader
}

async function records({ url }: Server): Promise<Loose[]> {
  return (await ursula(url).stream<Loose>(`ag-ui/${threadId}`).read()).map(({ data }) => data)
}

test("after kill -9 in a step, readers get an error and a new process continues", async (t) => {
  const server = await Server.start(t)
  await Program.start(t, "ag-ui-agent.ts", [server.url, threadId, "900", "hang"]).killAt("stored")
  const [reader, follower] = [new UrsulaAgent(server.url, { threadId }), new UrsulaAgent(server.url, { threadId, follow: true })]
  t.after(() => follower.abortRun())
  const [events, followed, following] = [eventsOf(reader), eventsOf(follower), follower.connectAgent()]
  await reader.connectAgent()
  assert.deepEqual([events.at(-1)?.["code"], texts(reader)], ["abandoned", ["hang", "re: "]])
  await eventually(() => followed.at(-1)?.["code"] === "abandoned")
  await Program.start(t, "ag-ui-agent.ts", [server.url, threadId, "15000", "again"]).endsWith(0)
  assert.deepEqual(texts(await stored(server)), ["hang", "re: ", "again", "re: again"])
  await eventually(() => texts(follower).join() === "hang,re: ,again,re: again")
  follower.abortRun()
  await following
})

test("a silent run renews its lease, and readers do not get the heartbeats", async (t) => {
  const [server, pause] = [await Server.start(t), gate()]
  const writer = new UrsulaAgent(server.url, { threadId, agent: new Scripted(answer(pause.wait)), leaseMs: 3000 })
  const reader = new UrsulaAgent(server.url, { threadId })
  t.after(() => writer.abortRun())
  const running = say(writer, "one")
  await eventually(() => isPaused(writer))
  const [events, reading] = [eventsOf(reader), reader.connectAgent()]
  await eventually(async () => (await records(server)).filter(({ type }) => type === "CUSTOM").length >= 4)
  pause.open()
  await Promise.all([running, reading])
  assert.deepEqual([texts(reader), events.filter(({ type }) => type === "CUSTOM")], [["one", "re: one"], []])
})

test("a process that was stopped for longer than its lease is fenced", async (t) => {
  const server = await Server.start(t)
  const frozen = Program.start(t, "ag-ui-agent.ts", [server.url, threadId, "600", "hang"])
  await frozen.reached("stored")
  frozen.child.kill("SIGSTOP")
  await say(new UrsulaAgent(server.url, { threadId, agent: new Scripted() }), "two")
  const before = await records(server)
  frozen.child.kill("SIGCONT")
  assert.equal(await frozen.ended, 1)
  assert.match(frozen.stderr, /lease_lost/)
  assert.deepEqual(await records(server), before)
})

test("two processes take turns", async (t) => {
  const server = await Server.start(t)
  const turns = ["a", "b"].map((name) => Array.from({ length: 10 }, (_, n) => name + n))
  await Promise.all(turns.map((own) => Program.start(t, "ag-ui-agent.ts", [server.url, threadId, "15000", ...own]).endsWith(0)))
  const reader = await stored(server)
  const questions = texts(reader).filter((_, n) => n % 2 === 0)
  assert.deepEqual(questions.toSorted(), turns.flat())
  assert.deepEqual([texts(reader), reader.state], [questions.flatMap((text) => [text, `re: ${text}`]), { turns: 20 }])
  const bounds = (await records(server)).map(({ type }) => type).filter((type) => type.startsWith("RUN_"))
  assert.deepEqual(bounds, questions.flatMap(() => ["RUN_STARTED", "RUN_FINISHED"]))
})

test("a run and its reader survive a restart of the server, and the event loop goes on meanwhile", async (t) => {
  const [server, pause] = [await Server.durable(t), gate()]
  let retries = 0
  const client = ursula(server.url, { onRetry: () => (retries += 1) })
  const writer = new UrsulaAgent(client, { threadId, agent: new Scripted(answer(pause.wait)), leaseMs: 60_000 })
  const reader = new UrsulaAgent(server.url, { threadId })
  const running = say(writer, "one")
  await eventually(() => isPaused(writer))
  const reading = reader.connectAgent()
  await eventually(() => isPaused(reader))
  await server.stop()
  pause.open()
  await eventually(() => retries > 1)
  assert.ok(isPaused(writer), "the caller gets no event that is not stored")
  await server.restart()
  await Promise.all([running, reading])
  assert.deepEqual([texts(reader), texts(await stored(server))], [["one", "re: one"], ["one", "re: one"]])
})

test("a refused append fails the run, also after its caller has detached", async (t) => {
  const errors = t.mock.method(console, "error", () => {})
  const server = await Server.start(t)
  const proxy = await Proxy.start(t, server.url)
  const body = { error: { code: "full", message: "no", retry: "no" } }
  const refuse = () => proxy.fail({ fault: "status", method: "POST", status: 403, body })
  const scripted = new Scripted()
  await refuse()
  await assert.rejects(say(new UrsulaAgent(proxy.url, { threadId, agent: scripted }), "one"), { code: "full" })
  assert.equal(scripted.inputs.length, 0)
  for (const detaches of [false, true]) {
    const pause = gate()
    const writer = new UrsulaAgent(proxy.url, { agent: new Scripted(answer(pause.wait)) })
    const running = say(writer, "one")
    await eventually(() => isPaused(writer))
    if (detaches) await writer.detachActiveRun()
    await refuse()
    pause.open()
    if (detaches) await eventually(() => errors.mock.calls.some(({ arguments: [text] }) => /after its caller left/.test(text)))
    else await assert.rejects(running, { code: "full" })
    assert.ok(isPaused(writer))
  }
})

test("an event that is too large, or an invalid input, fails the run but not the thread", async (t) => {
  t.mock.method(console, "error", () => {})
  const server = await Server.start(t)
  const large = new Scripted(({ runId }) => [
    { type: "RUN_STARTED", threadId, runId },
    { type: "CUSTOM", name: "large", value: "x".repeat(17 << 20) },
  ])
  await assert.rejects(say(new UrsulaAgent(server.url, { threadId, agent: large }), "one"), { code: "body_too_large" })
  assert.equal((await records(server)).at(-1)?.type, "RUN_ERROR")
  await assert.rejects(say(new UrsulaAgent(server.url, { threadId, agent: new Scripted() }), 7 as never), /content/)
  assert.deepEqual(texts(await stored(server)), ["one"])
  assert.throws(() => new UrsulaAgent(server.url, { leaseMs: 0 }), RangeError)
  await assert.rejects(say(new UrsulaAgent(server.url), "one"), /option `agent`/)
})

test("a reader needs only the permission to read", async (t) => {
  t.mock.method(console, "error", () => {})
  const key = new Key(t)
  const server = await Server.start(t, {}, key.flags)
  const open = (allow: string, agent = new Scripted()) => {
    const token = key.token("--stream", `ag-ui/${threadId}`, "--allow", allow)
    return new UrsulaAgent(ursula(server.url, { token }), { threadId, agent })
  }
  const pause = gate()
  const [writer, reader] = [open("create,append,read", new Scripted(answer(pause.wait))), open("read")]
  const running = say(writer, "one")
  await Promise.race([running, eventually(() => isPaused(writer))])
  const reading = reader.connectAgent()
  await eventually(() => isPaused(reader))
  pause.open()
  await Promise.all([running, reading])
  assert.deepEqual(texts(reader), ["one", "re: one"])
  await assert.rejects(say(reader, "two"), { status: 403 })
  await open("create,append,read,delete").clear()
  await reader.connectAgent()
  assert.deepEqual(reader.messages, [])
})
