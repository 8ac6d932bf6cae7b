// `ursula-client/ag-ui` when threads share a wrapped agent, or an agent changes its thread.
import assert from "node:assert/strict"
import { test } from "node:test"

import { AbstractAgent, HttpAgent } from "@ag-ui/client"
import type { BaseEvent, Message, RunAgentInput } from "@ag-ui/client"
import { from } from "rxjs"
import type { Observable } from "rxjs"
import { UrsulaAgent } from "ursula-client/ag-ui"
import type { UrsulaAgentOptions } from "ursula-client/ag-ui"

import { CLASSES, Scripted, answer, gate, isPaused, say, texts } from "./ag-ui-script.js"
import { Server, eventually, freshName, suiteOwner } from "./harness.js"

const server = await Server.start(suiteOwner())
const RULES: Message = { id: "rules", role: "system", content: "rules" }

function open(agent: AbstractAgent, options: UrsulaAgentOptions = {}): UrsulaAgent {
  return new UrsulaAgent(server.url, { agent, threadId: freshName(), ...options })
}

async function stored(threadId: string): Promise<unknown> {
  const reader = new UrsulaAgent(server.url, { threadId })
  await reader.connectAgent()
  return [texts(reader), reader.state]
}

for (const [name, make] of Object.entries({ ...CLASSES, "a `clone`": (script: Scripted["script"]) => new Scripted(script) })) {
  test(`an agent with ${name} serves two threads at once, and holds neither`, async () => {
    const pause = gate()
    const shared = make(answer(pause.wait))
    shared.addMessage(RULES)
    const ann = open(shared)
    const running = [say(ann, "ann")]
    await eventually(() => isPaused(ann))
    assert.deepEqual([texts(shared), shared.state], [["rules"], {}])
    const bob = open(shared).clone()
    running.push(say(bob, "bob"))
    await Promise.race([running[1], eventually(() => isPaused(bob))])
    ann.abortRun()
    await running[0]
    pause.open()
    await running[1]
    assert.deepEqual(await stored(ann.threadId), [["rules", "ann", "re: "], { turns: 1 }])
    assert.deepEqual(await stored(bob.threadId), [["rules", "bob", "re: bob"], { turns: 1 }])
    assert.deepEqual([texts(shared), shared.state], [["rules"], {}])
  })
}

test("an agent without `clone` keeps what its runs assign to its own fields, and nothing of their threads", async () => {
  class Counting extends AbstractAgent {
    runs = 0
    override run(input: RunAgentInput): Observable<BaseEvent> {
      this.runs += 1
      return from(answer()(input)) as Observable<BaseEvent>
    }
  }
  const shared = new Counting()
  const { threadId } = shared
  for (const user of ["ann", "bob"]) await say(open(shared), user)
  assert.deepEqual([shared.runs, shared.threadId, shared.agentId, shared.messages, shared.state], [2, threadId, undefined, [], {}])
})

test("an abort ends only its own request of a shared subclass of HttpAgent", async (t) => {
  t.mock.method(console, "error", () => {})
  const signals: AbortSignal[] = []
  class Signed extends HttpAgent {
    readonly #method = "POST"
    protected override requestInit(input: Parameters<HttpAgent["run"]>[0]): RequestInit {
      return { ...super.requestInit(input), method: this.#method }
    }
  }
  const shared = new Signed({ url: server.url, fetch: (_, { signal }) => new Promise(() => signals.push(signal!)) })
  const [ann, bob] = [open(shared), open(shared)]
  const running = [say(ann, "ann")]
  await eventually(() => signals.length === 1)
  running.push(say(bob, "bob"))
  await eventually(() => signals.length === 2)
  for (const [n, agent] of [ann, bob].entries()) {
    agent.abortRun()
    await running[n]
    assert.deepEqual(signals.map(({ aborted }) => aborted), [true, n === 1])
  }
})

test("the conversation of a wrapped agent continues only in its own thread", async () => {
  const used = new Scripted()
  used.addMessages([RULES, { id: "secret", role: "user", content: "secret" }])
  await used.runAgent()
  const [other, own] = [open(used), open(used, { threadId: undefined })]
  for (const agent of [other, own]) await say(agent, "next")
  assert.deepEqual(await stored(other.threadId), [["rules", "next", "re: next"], { turns: 1 }])
  assert.deepEqual(await stored(own.threadId), [["rules", "secret", "re: secret", "next", "re: next"], { turns: 2 }])
})

test("an agent that changes its thread leaves its open run, its history and unsent messages behind", async () => {
  const pause = gate()
  const initialMessages: Message[] = [RULES, { id: "old", role: "user", content: "old" }]
  const agent = open(new Scripted(answer(pause.wait)), { initialMessages, initialState: { owner: "ann" } })
  const [first, running] = [agent.threadId, say(agent, "ann")]
  await eventually(() => isPaused(agent))
  agent.addMessage({ id: "unsent", role: "user", content: "unsent" })
  agent.threadId = freshName()
  pause.open()
  await running
  assert.deepEqual(await stored(first), [["rules", "old", "ann", "re: ann"], { owner: "ann", turns: 1 }])
  await agent.clear()
  await say(agent, "bob")
  assert.deepEqual(await stored(agent.threadId), [["rules", "bob", "re: bob"], { turns: 1 }])
})

test("an agent that changes its thread before the first event gets none", async () => {
  const agent = open(new Scripted())
  const [first, running] = [agent.threadId, say(agent, "ann")]
  agent.threadId = freshName()
  await running
  assert.deepEqual(await stored(first), [["ann", "re: ann"], { turns: 1 }])
  assert.deepEqual([agent.messages, agent.state], [[], {}])
})

test("messages and a state that replace those of a thread go to the next one", async () => {
  const agent = open(new Scripted())
  await say(agent, "ann")
  agent.setMessages([{ id: "bob", role: "user", content: "bob" }])
  agent.setState({ turns: 5 })
  agent.threadId = freshName()
  await agent.runAgent()
  assert.deepEqual(await stored(agent.threadId), [["bob", "re: bob"], { turns: 6 }])
})
