// `clear` of `ursula-client/ag-ui` beside folds that cannot help, missing permissions, initial values, and stale clients.
import assert from "node:assert/strict"
import { test } from "node:test"

import { AbstractAgent } from "@ag-ui/client"
import type { BaseEvent, RunAgentInput } from "@ag-ui/client"
import type { Observable } from "rxjs"
import { ursula } from "ursula-client"
import { UrsulaAgent } from "ursula-client/ag-ui"

import { Scripted, pushAgUiFold, say, texts } from "./ag-ui-script.js"
import { Proxy, Server } from "./harness.js"

const threadId = "thread"

async function stored({ url }: Server): Promise<unknown[]> {
  const reader = new UrsulaAgent(url, { threadId })
  await reader.connectAgent()
  return texts(reader)
}

for (const [fold, what] of [["ag-ui", "has stopped"], ["count", "is another one"]]) {
  test(`a thread goes on after clear, if its fold ${what}`, async (t) => {
    t.mock.method(console, "warn", () => {})
    const server = await Server.start(t)
    assert.ok((await fetch(`${server.url}/v1/stream/__ds/folds/strict?prefix=ag-ui/`, { method: "PUT", body: fold })).ok)
    const open = () => new UrsulaAgent(server.url, { threadId, agent: new Scripted() })
    const { stream } = open()
    await say(open(), "private")
    // This trim removes one record, and makes the fold publish its state.
    if (fold === "ag-ui") await stream.trim((await stream.read({ limit: 1 }))[0]!.next)
    await ursula(server.url).stream(stream.name).append({ type: "STATE_DELTA", delta: [{ op: "remove", path: "/missing" }] })
    for (const text of ["one", "two"]) {
      await open().clear()
      assert.doesNotMatch(JSON.stringify([await stream.snapshot(), await stream.read()]), /private/)
      await say(open(), text)
      assert.deepEqual(await stored(server), [text, `re: ${text}`])
    }
  })
}

test("a clear that may not trim changes nothing", async (t) => {
  const server = await Server.start(t)
  const proxy = await Proxy.start(t, server.url)
  const agent = new UrsulaAgent(proxy.url, { threadId, agent: new Scripted() })
  await say(agent, "one")
  await proxy.fail({ method: "DELETE", fault: "status", status: 403, body: { error: { code: "forbidden", message: "needs delete" } } })
  await assert.rejects(agent.clear(), { status: 403 })
  assert.deepEqual(await stored(server), ["one", "re: one"])
})

test("the initial messages and state begin a thread again after clear", async (t) => {
  const server = await Server.start(t)
  const initial = { initialMessages: [{ id: "rules", role: "system" as const, content: "be brief" }], initialState: { turns: 10 } }
  const agent = new UrsulaAgent(server.url, { threadId, agent: new Scripted(), ...initial })
  await say(agent, "one")
  await agent.clear()
  await say(agent, "two")
  assert.deepEqual([await stored(server), agent.state], [["be brief", "two", "re: two"], { turns: 11 }])
})

test("the initial instructions, and no others, begin a thread again that another object has cleared", async (t) => {
  const server = await Server.start(t)
  const initialMessages = [{ id: "rules", role: "system" as const, content: "be brief" }]
  const agent = new UrsulaAgent(server.url, { threadId, agent: new Scripted(), initialMessages })
  agent.addMessage({ id: "summary", role: "system", content: "about this user" })
  await say(agent, "one")
  await new UrsulaAgent(server.url, { threadId }).clear()
  await say(agent, "two")
  assert.deepEqual(await stored(server), ["be brief", "two", "re: two"])
})

/** A client whose server passes each input to a new `UrsulaAgent`. */
class Remote extends AbstractAgent {
  readonly model = new Scripted()

  constructor(readonly server: Server) {
    super({ threadId })
  }

  override run(input: RunAgentInput): Observable<BaseEvent> {
    return new UrsulaAgent(this.server.url, { agent: this.model }).run(input)
  }
}

const clear = ({ url }: Server) => new UrsulaAgent(url, { threadId }).clear()

for (const hasFold of [false, true]) {
  test(`a stale client brings no cleared message or state back, ${hasFold ? "with" : "without"} the fold`, async (t) => {
    const server = await Server.start(t)
    if (hasFold) await pushAgUiFold(server, "ag-ui/")

    const stale = new Remote(server)
    stale.addMessage({ id: "summary", role: "system", content: "private summary" })
    await say(stale, "private one")
    await say(stale, "private two")
    await clear(server)

    await say(stale, "three")

    assert.deepEqual(await stored(server), ["three", "re: three"])
    assert.deepEqual([texts(stale), stale.state], [["three", "re: three"], { turns: 1 }])
    const events = await new UrsulaAgent(server.url, { threadId }).stream.read()
    assert.doesNotMatch(JSON.stringify([events, stale.model.inputs.at(-1)]), /private/)
  })
}

test("a client that has missed two clears continues the current conversation", async (t) => {
  const server = await Server.start(t)
  const stale = new Remote(server)
  await say(stale, "one")
  await clear(server)
  await say(new Remote(server), "two")
  await clear(server)
  await say(new Remote(server), "three")

  await say(stale, "four")

  assert.deepEqual(await stored(server), ["three", "re: three", "four", "re: four"])
})

test("a new client can use the ids of cleared messages again", async (t) => {
  const server = await Server.start(t)

  for (const _ of ["first", "second"]) {
    await clear(server)
    const client = new Remote(server)
    client.addMessage({ id: "rules", role: "system", content: "be brief" })

    await say(client, "one")
    await say(client, "two")

    assert.deepEqual(await stored(server), ["be brief", "one", "re: one", "two", "re: two"])
  }
})
