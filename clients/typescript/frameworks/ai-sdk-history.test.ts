// What a chat costs, and the calls that rest on its records: imports, branches, searches and deletions.
import assert from "node:assert/strict"
import { test } from "node:test"

import { convertToModelMessages } from "ai"
import type { UIMessage } from "ai"
import { ursula } from "ursula-client"
import { UrsulaChats } from "ursula-client/ai-sdk"
import type { Generate } from "ursula-client/ai-sdk"
import { attributes } from "ursula-client/find"

import { Tab, lines, question, shows, words, world } from "./ai-sdk-world.js"
import { Server, conversation, eventually, freshName, suiteOwner } from "./harness.js"

const server = await Server.start(suiteOwner())

/** Messages with 660 bytes of text each, which begins with their index. */
function history(length: number): UIMessage[] {
  const parts = (index: number) => [{ type: "text", text: `${index} `.padEnd(660, "x") } as const]
  return Array.from({ length }, (_, index) => ({ id: `m${index}`, role: index % 2 ? "assistant" : "user", parts: parts(index) }))
}

/** A client that counts the bytes of the responses that it reads, before any compression. */
function counting() {
  const counter = new (class {
    bytes = 0
    client = ursula(server.url, {
      fetch: async (...request) => {
        const response = await fetch(...request)
        const count = new TransformStream({ transform: (chunk, out) => ((this.bytes += chunk.length), out.enqueue(chunk)) })
        return response.body ? new Response(response.body.pipeThrough(count), response) : response
      },
    })
  })()
  return counter
}

async function ask(chats: UrsulaChats, body: object, generate: Generate = () => words(3), options = {}): Promise<void> {
  assert.equal((await chats.respond(body, generate, options)).status, 200)
  await chats.flush()
}

test("ai-sdk: a page and a backend read as much of 50,000 messages as of 5,000", async (t) => {
  const costs: number[][] = []

  for (const length of [5000, 50_000]) {
    const { id, backend, stream } = await world(t, server)
    await backend.chats.import(id, history(length))
    await stream.fork(`chats/${id}-fork`)
    const branch = await backend.chats.fork(id, { before: `m${length - 2}` })

    const cost: Record<string, number> = {}
    for (const [name, opened] of Object.entries({ page: id, fork: `${id}-fork`, branch })) {
      const counter = counting()
      const tab = new Tab(t, counter.client, { last: 50 }, { id: opened })
      await eventually(() => tab.messages.length === 50)
      cost[name] = counter.bytes
    }

    const counter = counting()
    let given: UIMessage[] = []
    await ask(new UrsulaChats(counter.client), question(id, "next"), ({ messages }) => ((given = messages), words(3)), { last: 20 })
    assert.deepEqual([given.length, given[0]?.id], [19, `m${length - 18}`])

    t.diagnostic(`bytes for ${length} messages: ${JSON.stringify({ ...cost, question: counter.bytes })}`)
    assert.ok(Math.max(...Object.values(cost)) < 100_000 && counter.bytes < 50_000)
    costs.push([...Object.values(cost), counter.bytes])
  }

  assert.ok(costs[1]!.every((bytes, n) => bytes < 1.2 * costs[0]![n]!))
})

test("ai-sdk: a backend reads a large result once, and then only what other backends have added", async (t) => {
  const { id, backend, open } = await world(t, server)
  const output = { file: "ü".repeat(3 << 20) }
  const chunks = [{ type: "tool-input-available", toolCallId: "1", toolName: "draw", input: {} }, { type: "tool-output-available", toolCallId: "1", output }]
  await ask(backend.chats, question(id, "draw"), () => (ReadableStream as any).from(chunks))

  const counter = counting()
  const other = new UrsulaChats(counter.client)
  await other.messages(id)
  counter.bytes = 0

  for (const [n, chats] of [other, backend.chats, other].entries()) {
    await ask(chats, question(id, `thanks ${n}`), ({ messages }) => (assert.deepEqual((messages[1]!.parts[0] as any).output, output), words(3)))
  }
  assert.ok(counter.bytes < 10_000, `${counter.bytes} bytes`)

  const tab = open()
  await eventually(() => tab.messages.length === 8)
  assert.deepEqual([(tab.messages[1]!.parts[0] as any).output, backend.errors], [output, []])
  assert.deepEqual(await other.search("üü"), [])
})

test("ai-sdk: an answer with many steps of the page takes linear space", async (t) => {
  const { id, backend, stream } = await world(t, server)
  let steps = 0
  const generate = () => (ReadableStream as any).from([{ type: "tool-input-available", toolCallId: `${steps++}`, toolName: "page", input: {} }])
  const respond: typeof fetch = (_, init) => backend.chats.respond(JSON.parse(String(init?.body)), generate)
  const tab = new Tab(t, server.url, { fetch: respond }, { id })

  await tab.sendMessage({ text: "work" })
  for (let step = 0; step < 40; step++) {
    await tab.addToolOutput({ tool: "page", toolCallId: `${step}`, output: "x".repeat(1000) })
    await tab.sendMessage()
    await backend.chats.flush()
  }

  const { length } = JSON.stringify((await stream.read()).map(({ data }) => data))
  assert.ok(steps === 41 && length < 5 * JSON.stringify(tab.messages).length, `${length} characters`)
})

test("ai-sdk: earlier messages load during an answer", async (t) => {
  const { id, backend } = await world(t, server)
  await backend.chats.import(id, history(6))
  const tab = new Tab(t, server.url, { api: backend.api, last: 2 }, { id })
  await shows([tab], lines(history(6).slice(4)))

  void tab.sendMessage({ text: "hold" })
  await eventually(() => lines(tab.messages).at(-1) === "re: hold")
  assert.deepEqual([await tab.ursula.loadEarlier(id), await tab.ursula.loadEarlier(id)], [true, false])

  backend.release()
  await shows([tab], [...lines(history(6)), "hold", "re: hold (7)"])
})

test("ai-sdk: an import appears in an open page, can be repeated, and replaces nothing", async (t) => {
  const { id, backend: { chats }, stream, open } = await world(t, server)
  const tab = open()
  await tab.resumeStream()

  assert.deepEqual([await chats.import(id, history(4)), await chats.import(id, history(4))], [true, false])
  await shows([tab], lines(history(4)))
  assert.match(String((await attributes(stream)).attributes["title"]), /^0 x/)
  assert.deepEqual((await conversation(stream.url)).map(({ text }) => text), lines(history(4)))

  await assert.rejects(chats.import(id, history(4).slice(2)), /has other messages/)
  await assert.rejects(chats.import("new", [...history(1), ...history(1)]), /message 1 has the id "m0"/)
  await assert.rejects(chats.import("new", [{ role: "user", content: "old form" } as any]), /message 0 needs/)
  assert.deepEqual([(await chats.messages(id)).length, await chats.messages("new")], [4, []])
})

test("ai-sdk: an interrupted import leaves an empty chat", async (t) => {
  const { id, backend } = await world(t, server)
  let appends = 0
  const refusal = () => Response.json({ error: { code: "forbidden", message: "no", retry: "no" } }, { status: 403 })
  const failing: typeof fetch = async (url, init) => (init?.body && ++appends > 2 ? refusal() : fetch(url, init))

  await assert.rejects(new UrsulaChats(ursula(server.url, { fetch: failing })).import(id, history(5000)), { code: "forbidden" })
  assert.deepEqual(await backend.chats.messages(id), [])

  await backend.chats.import(id, history(3))
  assert.deepEqual(await new UrsulaChats(server.url).messages(id), history(3))
})

test("ai-sdk: one backend keeps the chats of users apart, also in searches", async () => {
  const chats = new UrsulaChats(server.url)
  const [ann, bob] = ["ann", "bob"].map((user) => ({ prefix: `${freshName(user)}/` }))
  await ask(chats, question("a/b", "The <b>REFUND</b> (policy).", "q"), undefined, ann)
  await ask(chats, question("a/b", "No refund", "q"), undefined, bob)

  const title = "The <b>REFUND</b> (policy)."
  assert.deepEqual(await chats.search("refund</b> (", ann), [{ chat: "a/b", title, messageId: "q", role: "user", snippet: title }])
  for (const text of ["No refund", "parts", "user", "text", ""]) assert.deepEqual(await chats.search(text, ann), [], text)
  await assert.rejects(chats.messages("a/b", { prefix: undefined }), /a prefix is a text/)
})

test("ai-sdk: a chat is erased without its branch", async (t) => {
  const { id, backend: { chats }, open } = await world(t, server)
  await chats.import(id, history(4))
  const branch = await chats.fork(id, { before: "m2" })
  const tab = open()
  await shows([tab], lines(history(4)))

  await chats.delete(id, { erase: true })
  await shows([tab], [])
  assert.deepEqual([await chats.messages(id), await chats.messages(branch)], [[], history(2)])
  await assert.rejects(chats.fork(branch, { before: "m3" }), /has no message m3/)
})

test("ai-sdk: a deleted chat that has a fork leaves open pages, and refuses questions", async (t) => {
  const { id, backend: { chats }, stream, open } = await world(t, server)
  await chats.import(id, history(2))
  await stream.fork(`chats/${id}-fork`)
  const tab = open()
  await shows([tab], lines(history(2)))

  await chats.delete(id)
  await shows([tab], [])
  await tab.sendMessage({ text: "next" })
  assert.match(String(tab.error), /was deleted/)
  await shows([open({ id: `${id}-fork` })], lines(history(2)))
})

test("ai-sdk: an approval that goes with a question ends its call, so that models accept the chat", async () => {
  const [chats, id] = [new UrsulaChats(ursula(server.url)), freshName()]
  const call = { type: "tool-pay", toolCallId: "c", input: {}, state: "approval-requested", approval: { id: "p" } } as const
  await chats.import(id, [...history(1), { id: "a", role: "assistant", parts: [call] }])

  const approved = { ...call, state: "approval-responded", approval: { id: "p", approved: true } }
  const message = { id: "q", role: "user", parts: [{ type: "text", text: "Never mind" }] }
  await ask(chats, { id, trigger: "submit-message", message, results: [{ id: "a", parts: [approved] }] })

  const roles = (await convertToModelMessages(await chats.messages(id))).map(({ role }) => role)
  assert.deepEqual(roles, ["user", "assistant", "tool", "user", "assistant"])
  assert.partialDeepStrictEqual((await chats.messages(id))[1]?.parts, [{ state: "output-error" }])
})

test("ai-sdk: the title follows an edit of the first question, and odd calls are answered", async () => {
  const [client, id] = [ursula(server.url), "edited"]
  const chats = new UrsulaChats(client)
  const send = (text: string, more = {}) =>
    ask(chats, { id, trigger: "submit-message", message: { id: "q", role: "user", parts: [{ type: "text", text }] }, ...more })
  const labels = async () => (await attributes(client.stream(`chats/${id}`))).attributes

  await send("A secret")
  const long = "harmless ".repeat(200)
  await send(long, { messageId: "q", seen: (await labels())["run"] })
  assert.match(String((await labels())["title"]), /^harmless/)

  assert.deepEqual((await chats.search(long)).map(({ chat }) => chat), [id])
  assert.deepEqual(await chats.search("\ud83d"), [])
  await assert.rejects(chats.fork(freshName()), { code: "stream_not_found" })
})
