// Requests of a page whose chat has not loaded yet.
import assert from "node:assert/strict"
import { test } from "node:test"

import type { UIMessage } from "ai"
import { ursula } from "ursula-client"

import { Tab, lines, question, shows, words, world } from "./ai-sdk-world.js"
import { Server, eventually, suiteOwner } from "./harness.js"

const server = await Server.start(suiteOwner())

/** A client whose requests wait for `load`. */
function held() {
  let load!: () => void
  const gate = new Promise<void>((resolve) => (load = resolve))
  return { load, client: ursula(server.url, { fetch: (...request) => gate.then(() => fetch(...request)) }) }
}

test("ai-sdk: a question is stored although the page leaves before its chat has loaded", async (t) => {
  const { id, backend, status, stream } = await world(t, server)
  await stream.create()
  const tab = new Tab(t, held().client, { api: backend.api }, { id })

  void tab.sendMessage({ text: "one" })
  await eventually(() => tab.status === "submitted")
  tab.leave()

  await status("done")
  assert.deepEqual(lines(await backend.chats.messages(id)), ["one", "re: one (1)"])
})

for (const length of [1, 2000]) {
  test(`ai-sdk: a page shows an answer of ${length} chunks that has ended before the load`, async (t) => {
    const { id, backend, status, stream } = await world(t, server)
    await stream.create()
    const { client, load } = held()
    const respond: typeof fetch = (_, init) => backend.chats.respond(JSON.parse(String(init?.body)), () => words(length))
    const tab = new Tab(t, client, { fetch: respond }, { id })

    const sent = tab.sendMessage({ text: "one" })
    await status("done")
    await backend.chats.flush()
    load()
    await sent

    await shows([tab], ["one", "x".repeat(length)])
    assert.deepEqual(tab.errors, [])
  })
}

test("ai-sdk: an edit is sent after the load, also if the page has left", async (t) => {
  const { id, backend } = await world(t, server)
  const asked = question(id, "one")
  await backend.chats.respond(asked, backend.generate)
  await backend.chats.flush()
  const { client, load } = held()
  const tab = new Tab(t, client, { api: backend.api }, { id, messages: [asked.message as UIMessage] })

  const sent = tab.sendMessage({ text: "two", messageId: "one" })
  await eventually(() => tab.status === "submitted")
  tab.leave()
  await sent
  load()

  await eventually(async () => lines(await backend.chats.messages(id)).join() === "two,re: two (1)")
})

test("ai-sdk: a question that is refused after the page has left is reported", async (t) => {
  let refuse: ((response: Response) => void) | undefined
  const tab = new Tab(t, held().client, { fetch: () => new Promise((resolve) => (refuse = resolve)) }, { id: "refused" })

  const sent = tab.sendMessage({ text: "one" })
  await eventually(() => refuse !== undefined)
  tab.leave()
  await sent
  refuse!(new Response("no credit", { status: 402 }))

  await eventually(() => String(tab.errors) === "Error: no credit")
})
