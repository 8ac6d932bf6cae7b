// Readers of the AI SDK and AG-UI modules do not take an outage for a dead backend. The streams have no timers.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import { ursula } from "ursula-client"
import { UrsulaAgent } from "ursula-client/ag-ui"

import { eventsOf } from "./ag-ui-script.js"
import { Tab, question } from "./ai-sdk-world.js"
import { Server, eventually, suiteOwner } from "./harness.js"

const TIMEOUT_MS = 600
/** The time to reconnect and the timeout, without what timers can be early. */
const GRACE_MS = 5000 + TIMEOUT_MS - 50
const REFUSALS = 8

/** A client that loses the server when it begins to follow, for a number of requests. */
function interrupted({ url }: Server) {
  let refused = 0
  let backAt = Infinity
  const failing: typeof fetch = async (target, init) => {
    const hasBegun = refused > 0 || String(target).includes("live=sse")
    if (!hasBegun || refused === REFUSALS) return fetch(target, init)
    refused += 1
    if (refused === REFUSALS) backAt = performance.now()
    throw new TypeError("fetch failed")
  }
  const assertHasWaited = () => {
    const waitedMs = performance.now() - backAt
    assert.ok(waitedMs >= GRACE_MS, `gave up ${waitedMs} ms after the outage`)
  }
  return { client: ursula(url, { fetch: failing }), assertHasWaited }
}

suite("a silent backend is reported only when it has had its whole time after an outage", { concurrency: true }, () => {
  const owner = suiteOwner()
  let server: Server
  before(async () => void (server = await Server.start(owner)))

  test("ai-sdk", async (t) => {
    const { message } = question("chat", "one")
    const turn = { type: "chat-turn", turn: "turn", timeoutMs: TIMEOUT_MS, message }
    await ursula(server.url).stream("chats/chat").appendMany([turn, { type: "start", messageId: "answer" }])
    const { client, assertHasWaited } = interrupted(server)
    const tab = new Tab(t, client, {}, { id: "chat" })
    await eventually(() => tab.status === "error")
    assertHasWaited()
    assert.match(String(tab.error), /its backend does not respond/)
  })

  test("ag-ui", async () => {
    const threadId = "thread"
    await ursula(server.url).stream(`ag-ui/${threadId}`).append({ type: "RUN_STARTED", threadId, runId: "run" })
    const { client, assertHasWaited } = interrupted(server)
    const reader = new UrsulaAgent(client, { threadId, leaseMs: TIMEOUT_MS })
    const events = eventsOf(reader)
    await reader.connectAgent()
    assertHasWaited()
    assert.equal(events.at(-1)?.["code"], "abandoned")
  })
})
