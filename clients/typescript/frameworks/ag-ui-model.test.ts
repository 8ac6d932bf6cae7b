// Seeded tests: the fold `ag-ui` and `connect` against the real client, and threads with faults against a list of texts.
import assert from "node:assert/strict"
import { test } from "node:test"
import type { TestContext } from "node:test"
import { isDeepStrictEqual } from "node:util"

import { lastValueFrom } from "rxjs"
import { ursula } from "ursula-client"
import { UrsulaAgent } from "ursula-client/ag-ui"
import type { ThreadState } from "ursula-client/ag-ui"

import { clientView, sequence, shrink } from "./ag-ui-random.js"
import { CLASSES, Scripted, answer, eventsOf, pushAgUiFold, say, texts } from "./ag-ui-script.js"
import type { Loose } from "./ag-ui-script.js"
import { Sleeper, otherUrsula } from "./faults.js"
import { FAULTS, Proxy, Server, TRANSIENT, eventually, freshName, generator, seedsOf } from "./harness.js"

async function start(t: TestContext): Promise<Server> {
  // The client warns of each patch that does not apply.
  t.mock.method(console, "warn", () => {})
  const server = await Server.start(t)
  await pushAgUiFold(server, "folded/")
  return server
}

/** Fails with the shortest sequence that it finds for which the two results differ. */
async function assertSame(seed: number, events: Loose[], results: (events: Loose[]) => Promise<[unknown, unknown]>): Promise<void> {
  const differs = async (events: Loose[]) => !isDeepStrictEqual(...(await results(events)))
  if (!(await differs(events))) return
  const least = await shrink(events, differs)
  const [actual, expected] = await results(least)
  const lines = [...least, { actual }, { expected }].map((value) => JSON.stringify(value))
  assert.fail(`seed ${seed}:\n${lines.join("\n")}`)
}

test("the fold has the messages and the state of the client at any offset", async (t) => {
  const client = ursula((await start(t)).url)
  for (const seed of seedsOf(15)) {
    const random = generator(seed)
    const events = sequence(random, 80)
    for (const length of [1 + random(80), 1 + random(80), 80]) {
      await assertSame(seed, events.slice(0, length), async (before) => {
        const stream = client.stream<Loose>(freshName("folded"))
        await stream.create({ messages: before })
        const { next } = await stream.info()
        await stream.append({ type: "STATE_SNAPSHOT", snapshot: "later" })
        const { messages, state } = (await (await fetch(`${stream.url}/state?offset=${next}`)).json()) as ThreadState
        return [{ messages, state }, await clientView(before)]
      })
    }
  }
})

/** Leaves out the places of tool results: with each snapshot, a client moves a stray result behind its call. */
function comparable({ messages, state }: Pick<ThreadState, "messages" | "state">): unknown {
  const results = messages.filter(({ role }) => role === "tool").toSorted((a, b) => a.id.localeCompare(b.id))
  return JSON.parse(JSON.stringify({ messages: messages.filter(({ role }) => role !== "tool"), results, state }))
}

for (const prefix of ["plain/", "folded/"]) {
  test(`a reader that joins at any event of a thread in ${prefix} ends as one that got all events`, async (t) => {
    const { url } = await start(t)
    t.mock.method(console, "error", () => {})
    for (const seed of seedsOf(15)) {
      const random = generator(seed)
      const all = sequence(random, 60)
      const early = new Set(all.slice(0, 1 + random(59)))
      const initialMessages = (await clientView(sequence(random, 20))).messages
      await assertSame(seed, all, async (events) => {
        const reader = new UrsulaAgent(url, { prefix, threadId: freshName(), follow: true, initialMessages })
        const stream = ursula(url).stream<Loose>(reader.stream.name)
        const joinsAt = Math.max(1, events.filter((event) => early.has(event)).length)
        await stream.create({ messages: events.slice(0, joinsAt) })
        let failure: unknown
        const [got, reading] = [eventsOf(reader), reader.connectAgent().catch((error) => (failure = String(error)))]
        await eventually(() => got.length > 0 || !!failure)
        const last = [{ type: "RUN_ERROR", message: "" }, { type: "RUN_STARTED", threadId: "t", runId: "last" }]
        await stream.appendMany([...events.slice(joinsAt), ...last.slice(events.at(-1)?.type === "RUN_ERROR" ? 1 : 0)])
        await eventually(() => got.at(-1)?.["runId"] === "last" || !!failure)
        reader.abortRun()
        await reading
        const view = failure ?? comparable(reader)
        return [{ joinsAt, view }, { joinsAt, view: comparable(await clientView(events)) }]
      })
    }
  })
}

test("threads stay apart, however agents, clones and ids of messages and runs are reused", async (t) => {
  const { url } = await start(t)
  for (const seed of seedsOf(4)) {
    const random = generator(seed)
    const pick = <T>(items: T[]) => items[random(items.length)]!
    const [prefix, threadIds] = [seed % 2 ? "folded/" : "plain/", [freshName(), freshName(), freshName()]]
    const shared = [new Scripted(), ...Object.values(CLASSES).map((make) => make(answer()))]
    const open = (threadId = pick(threadIds)) => new UrsulaAgent(url, { prefix, threadId, agent: pick(shared) })
    const model = new Map(threadIds.map((id): [string, string[]] => [id, []]))
    const agents = [open(), open(), open()]
    const ask = (agent: UrsulaAgent, content: string, isServer: boolean) => {
      const threadId = isServer ? pick(threadIds) : agent.threadId
      const known = model.get(threadId)!
      const [runId, message] = [`${known.length}`, { id: `user-${known.length}`, role: "user" as const, content }]
      const start = () => {
        known.push(content, `re: ${content}`)
        if (isServer) return lastValueFrom(agent.run({ threadId, runId, messages: [message], state: {}, tools: [], context: [] }))
        agent.addMessage(message)
        return agent.runAgent({ runId })
      }
      return { threadId, start }
    }
    for (let step = 0; step < 12; step++) {
      for (const [n, agent] of agents.entries()) {
        const action = random(5)
        if (action === 0) agents[n] = open()
        if (action === 1) agents[n] = pick(agents).clone()
        if (action === 1 || action === 2) agents[n]!.threadId = pick(threadIds)
        if (action === 3) await agent.connectAgent()
      }
      // One run for each thread, all at once.
      const runs = new Map(agents.map((agent, n) => ask(agent, `${step}.${n}`, random(4) === 0)).map((run) => [run.threadId, run]))
      await Promise.all([...runs.values()].map((run) => run.start()))
      for (const [threadId, expected] of model) {
        const reader = open(threadId)
        await reader.connectAgent()
        const state = expected.length > 0 ? { turns: expected.length / 2 } : {}
        assert.deepEqual([texts(reader), reader.state], [expected, state], `seed ${seed}, step ${step}`)
      }
      for (const agent of agents) assert.deepEqual(texts(agent), model.get(agent.threadId)!.slice(0, agent.messages.length))
      for (const agent of shared) assert.deepEqual([agent.messages, agent.state], [[], {}])
    }
  }
})

test("agents that take turns, regenerate and clear through faults and sleeps keep one list of messages", async (t) => {
  const server = await start(t)
  const proxy = await Proxy.start(t, server.url)
  const sleeper = await Sleeper.start(t, proxy.url)
  for (const seed of seedsOf(2)) {
    const random = generator(seed)
    const options = { prefix: seed % 2 ? "folded/" : "plain/", threadId: freshName() }
    const client = () => (random(2) === 0 ? ursula : otherUrsula)(sleeper.url, { token: () => "any" })
    const open = () => new UrsulaAgent(client(), { ...options, agent: new Scripted() })
    const agents = [open(), open()]
    let [model, turns]: [string[], number] = [[], 0]
    for (let step = 0; step < 14; step++) {
      await proxy.fail(...[FAULTS, TRANSIENT].map((faults) => ({ ...faults[random(faults.length)]!, skip: random(4) })))
      if (random(5) === 0) sleeper.sleepsAfter = 1 + random(12)
      const [n, action] = [random(2), random(10)]
      if (random(4) === 0) agents[n] = open()
      const agent = agents[n]!
      if (action === 0) {
        await agent.clear()
        ;[model, turns] = [[], 0]
      } else if (action < 4 && model.length > 0) {
        await agent.connectAgent()
        agent.setMessages(agent.messages.slice(0, -1))
        await agent.runAgent()
        turns += 1
      } else {
        await say(agent, `${step}`)
        model.push(`${step}`, `re: ${step}`)
        turns += 1
      }
      const reader = new UrsulaAgent(server.url, options)
      await reader.connectAgent()
      const expected = [model, turns ? { turns } : {}]
      for (const one of [agent, reader]) assert.deepEqual([texts(one), one.state], expected, `seed ${seed}, step ${step}`)
    }
  }
})
