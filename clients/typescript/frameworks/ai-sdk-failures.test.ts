// Chats of the AI SDK when backends compete or die, the server fails, streams change, and requests are bad.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { UIMessage } from "ai"
import { ursula } from "ursula-client"
import type { ChatRecord } from "ursula-client/ai-sdk"
import { attributes } from "ursula-client/find"

import { Backend, Tab, lines, question, shows, words, world } from "./ai-sdk-world.js"
import { Key, Program, Proxy, Server, eventually, freshName, pushFold, suiteOwner } from "./harness.js"

const delta = (text: string) => ({ type: "text-delta", id: "0", delta: text })

suite("ai-sdk: failures", () => {
  const owner = suiteOwner()
  let server: Server
  before(async () => void (server = await Server.start(owner)))

  test("a new question ends the answer of another backend, and the two never interleave", async (t) => {
    const { backend, stream, open } = await world(t, server)
    const other = Program.start(t, "ai-sdk-backend.ts", [server.url, "600000"])
    const [a, b] = [open({}, await other.reached("http")), open()]
    void a.sendMessage({ text: "flood" })
    await eventually(() => lines(b.messages)[1]?.includes("...") === true)
    await b.sendMessage({ text: "two" })
    await other.reached("aborted")
    const stored = lines(await backend.chats.messages(a.id))
    assert.match(stored.join("|"), /^flood\|re: flood\.+\|two\|re: two \(3\)$/)
    await shows([a, b], stored)
    const records = (await stream.read()).map(({ data }) => data as any)
    assert.ok(records.slice(records.findIndex(({ type }) => type === "chat-end")).every(({ delta }) => delta !== "."))
  })

  test("pages give up the answer of a killed backend, and the chat goes on", async (t) => {
    const { stream, open } = await world(t, server)
    const other = Program.start(t, "ai-sdk-backend.ts", [server.url, "900"])
    const [a, b] = [open({}, await other.reached("http")), open()]
    void a.sendMessage({ text: "hold" })
    await shows([a, b], ["hold", "re: hold"], "streaming")
    await eventually(async () => (await stream.read()).some(({ data }) => (data as ChatRecord).type === "chat-heartbeat"))
    await other.killAt("http")
    await shows([a, b, open()], ["hold", "re: hold"], "error")
    assert.match(String(a.error), /interrupted/)
    await b.sendMessage({ text: "next" })
    await shows([a, b], ["hold", "re: hold", "next", "re: next (3)"])
  })

  test("an answer that was given up is shown again when it continues", async (t) => {
    const { stream, open } = await world(t, server)
    const tab = open()
    const { message } = question(tab.id, "one") as { message: UIMessage }
    await stream.appendMany([{ type: "chat-turn", turn: "t", timeoutMs: 1, message }, { type: "start", messageId: "m" }])
    await shows([tab], ["one", ""], "error")
    await stream.appendMany([{ type: "text-start", id: "0" }, { type: "text-delta", id: "0", delta: "late" }])
    await eventually(() => lines(tab.messages)[1] === "late")
  })

  test("an error of the model or of the program fails the turn without its text", async (t) => {
    const { id, backend, stream, open, status } = await world(t, server)
    const tab = open()
    await tab.sendMessage({ text: "fail" })
    await shows([tab], ["fail", "re: fail"], "error")
    await status("failed")
    await backend.chats.respond(question(id, "two"), () => Promise.reject(new Error("secret")))
    await backend.chats.flush()
    await eventually(() => lines(tab.messages).join() === "fail,re: fail,two")
    assert.deepEqual(backend.errors.map(String), ["Error: secret"])
    assert.doesNotMatch(JSON.stringify(await stream.read()), /secret/)
    await tab.regenerate()
    await shows([tab], ["fail", "re: fail", "two", "re: two (3)"])
  })

  test("an answer continues over a restart of the server", async (t) => {
    const durable = await Server.durable(t)
    const { backend, open } = await world(t, durable)
    const tab = open()
    void tab.sendMessage({ text: "hold" })
    await shows([tab], ["hold", "re: hold"], "streaming")
    await durable.stop()
    backend.release()
    await durable.restart()
    await shows([tab, open()], ["hold", "re: hold (1)"])
    await backend.chats.flush()
  })

  test("a failure to store reaches the caller, the pages and flush", async (t) => {
    const proxy = await Proxy.start(t, server.url)
    const { backend, open } = await world(t, proxy)
    const refusal = { fault: "status", method: "POST", status: 403, body: { error: { code: "forbidden", message: "full", retry: "no" } } }
    const tab = open()
    await proxy.fail(refusal)
    await tab.sendMessage({ text: "hold" })
    await shows([tab], ["hold"], "error")
    assert.equal(backend.calls.length, 0)
    void tab.regenerate()
    await shows([tab], ["hold", "re: hold"], "streaming")
    await proxy.fail(refusal)
    backend.release()
    await assert.rejects(backend.chats.flush(), { code: "forbidden" })
    await shows([tab], ["hold", "re: hold"], "error")
    assert.deepEqual([backend.errors.length, backend.calls[0]?.abortSignal?.aborted], [1, true])
  })

  test("the model runs on while the server does not respond, and its chunks share an append", async (t) => {
    let appends = 0
    let isComplete = false
    const slow: typeof fetch = async (url, init) => {
      if (init?.method === "POST" && String(init.body).includes("text-")) await eventually(() => isComplete).then(() => (appends += 1))
      return fetch(url, init)
    }
    const { chats } = await Backend.start(t, ursula(server.url, { fetch: slow }))
    const noticeEnd = new TransformStream({ flush: () => void (isComplete = true) })
    await chats.respond(question("slow", "one"), () => words(100).pipeThrough(noticeEnd))
    await chats.flush()
    assert.deepEqual([lines(await chats.messages("slow")), appends], [["one", "x".repeat(100)], 2])
  })

  test("a late patch does not leave a cleared question as the title", async (t) => {
    const { id, backend, stream } = await world(t, server)
    let cleared: Promise<void> | undefined
    const late: typeof fetch = async (url, init) => {
      if (init?.method === "PATCH") await (cleared ??= backend.chats.clear(id))
      return fetch(url, init)
    }
    const { chats } = await Backend.start(t, ursula(server.url, { fetch: late }))
    await chats.respond(question(id, "secret"), () => words(1))
    await chats.flush()
    assert.deepEqual((await attributes(stream)).attributes, { framework: "ai-sdk" })
  })

  test("a clear leaves the old messages in no event and no snapshot", async (t) => {
    const { id, backend, stream, open } = await world(t, server)
    await stream.create({ maxSnapshots: 5 })
    await backend.chats.respond(question(id, "secret"), () => words(2000))
    await backend.chats.flush()
    await stream.publish((await stream.info()).next, { messages: await backend.chats.messages(id) })

    const tab = open()
    await backend.chats.respond(question(id, "hold"), backend.generate)
    await shows([tab], ["secret", "x".repeat(2000), "hold", "re: hold"], "streaming")
    await backend.chats.clear(id)
    await backend.chats.flush()

    assert.deepEqual((await stream.read()).map(({ data }) => data), [{ type: "chat-clear" }])
    assert.deepEqual(await stream.snapshots(), [])
    await shows([tab, open()], [])
    assert.deepEqual([backend.errors, tab.errors], [[], []])
  })

  test("a chunk that JSON would change fails its turn", async (t) => {
    const { id, backend, status } = await world(t, server)
    await backend.chats.respond(question(id, "one"), () => (ReadableStream as any).from([{ type: "data-cart", data: new Map([["pen", 2]]) }]))
    await status("failed")
    assert.match(String(backend.errors), /"data" is of the type Map/)
  })

  test("the model gets no bigint for a large number in a stored chat", async (t) => {
    const { id, backend, stream } = await world(t, server)
    const { message } = question(id, "one")
    await stream.append({ type: "chat-turn", turn: "t", timeoutMs: 1, message: { ...message, role: "user", metadata: 10n ** 20n } as UIMessage })
    assert.equal((await backend.chats.messages(id))[0]?.metadata, 1e20)
  })

  test("a deleted chat ends its answer, and begins again", async (t) => {
    const { backend, stream, open } = await world(t, server)
    const tab = open()
    void tab.sendMessage({ text: "hold" })
    await shows([tab], ["hold", "re: hold"], "streaming")
    await stream.delete()
    await shows([tab], [])
    await tab.sendMessage({ text: "new" })
    backend.release()
    await assert.rejects(backend.chats.flush())
    await shows([tab, open()], ["new", "re: new (1)"])
  })

  test("a fork in the middle of an answer is a chat of its own", async (t) => {
    const { id, backend, stream, open } = await world(t, server)
    const tab = open()
    void tab.sendMessage({ text: "hold" })
    await shows([tab], ["hold", "re: hold"], "streaming")
    await stream.fork(`chats/${id}-fork`)
    const fork = open({ id: `${id}-fork` })
    await fork.sendMessage({ text: "other" })
    backend.release()
    await shows([fork], ["hold", "re: hold", "other", "re: other (3)"])
    await shows([tab], ["hold", "re: hold (1)"])
  })

  test("a fork in the middle of an answer shows that answer as stopped", async (t) => {
    const { id, stream, open } = await world(t, server, { timeoutMs: 900_000 })
    const tab = open()
    void tab.sendMessage({ text: "hold" })
    await shows([tab], ["hold", "re: hold"], "streaming")
    await stream.fork(`chats/${id}-fork`)
    await shows([open({ id: `${id}-fork` })], ["hold", "re: hold"])
  })

  test("closing a chat stops its answer in all pages and in its status", async (t) => {
    const { backend, stream, open, status } = await world(t, server, { timeoutMs: 900_000 })
    const tab = open()
    void tab.sendMessage({ text: "hold" })
    await shows([tab], ["hold", "re: hold"], "streaming")
    await stream.close()
    await shows([tab, open()], ["hold", "re: hold"])
    backend.release()
    await assert.rejects(backend.chats.flush(), { code: "stream_closed" })
    await status("stopped")
  })

  test("a trim removes the oldest messages, also from the cache of a backend", async (t) => {
    const { id, backend, stream, open } = await world(t, server)
    const ask = async (text: string) => {
      await open().sendMessage({ text })
      await backend.chats.flush()
      return (await stream.info()).next
    }

    const first = await ask("one")
    await ask("two")
    await stream.trim(first)
    await ask("three")
    await shows([open()], ["two", "re: two (3)", "three", "re: three (3)"])

    await stream.trim("now")
    await ask("four")
    assert.deepEqual(lines(await backend.chats.messages(id)), ["four", "re: four (1)"])
  })

  test("any id is a chat of its own, and a bad request is refused", async (t) => {
    const prefix = `${freshName()}/`
    const { backend } = await world(t, server, { prefix })
    const ids = ["..", "a/state", "%2F", "ü".repeat(600)]
    for (const [n, id] of ids.entries()) {
      const tab = new Tab(t, server.url, { api: backend.api, prefix }, { id })
      await tab.sendMessage({ text: `${n}` })
      await shows([tab], [`${n}`, `re: ${n} (1)`])
    }
    const good = question("bad", "text")
    const messages = [undefined, { ...good.message, role: "system" }, { ...good.message, parts: [null] }]
    for (const body of [null, { ...good, id: null }, { ...good, id: ["bad"] }, { ...good, trigger: "x" }, ...messages.map((message) => ({ ...good, message }))]) {
      assert.equal((await backend.chats.respond(body, backend.generate)).status, 400)
    }
    assert.equal((await ursula(server.url).list(prefix)).length, ids.length)
  })

  test("a page needs only a token that reads its chat", async (t) => {
    const key = new Key(t)
    const { url } = await Server.start(t, {}, key.flags)
    const client = (...grant: string[]) => ursula(url, { token: key.token(...grant) })
    const backend = await Backend.start(t, client("--prefix", "chats/", "--allow", "read,append,create,snapshot,delete"))
    const tab = new Tab(t, client("--stream", "chats/mine", "--allow", "read"), { api: backend.api }, { id: "mine" })
    void tab.sendMessage({ text: "hold" })
    await shows([tab], ["hold", "re: hold"], "streaming")
    await tab.stop()
    await backend.chats.flush()
    const limited = await Backend.start(t, client("--prefix", "chats/", "--allow", "read,append,create,snapshot"))
    await assert.rejects(limited.chats.clear("mine"), { code: "forbidden" })
    assert.deepEqual(lines(await limited.chats.messages("mine")), ["hold", "re: hold"])
    await tab.ursula.clear("mine")
    await shows([tab], [])
    const stranger = new Tab(t, url, { api: backend.api }, { id: "mine" })
    await eventually(() => stranger.error !== undefined)
    await stranger.sendMessage({ text: "two" })
    assert.deepEqual([stranger.status, stranger.errors.length, tab.errors, backend.calls.length], ["error", 1, [], 1])
  })

  test("a chunk that is too large fails the turn at once, and the chunks before it stay", async (t) => {
    const { id, backend, open, status } = await world(t, server, { timeoutMs: 600_000 })
    const chunks = [{ type: "text-start", id: "0" }, delta("a"), delta("b"), delta("ü".repeat(9 << 20)), delta("c")]
    await backend.chats.respond(question(id, "one"), () => (ReadableStream as any).from(chunks))
    await assert.rejects(backend.chats.flush(), { code: "body_too_large" })
    await shows([open()], ["one", "ab"])
    await status("failed")
    assert.equal(backend.errors.length, 1)
  })

  test("a chunk that fits into an append only alone is stored", async (t) => {
    const { id, backend } = await world(t, server, { timeoutMs: 600_000 })
    const chunks = [{ type: "text-start", id: "0" }, delta("a".repeat(2000)), delta("b".repeat((16 << 20) - 1000))]
    await backend.chats.respond(question(id, "one"), () => (ReadableStream as any).from(chunks))
    await backend.chats.flush()
    assert.equal(lines(await backend.chats.messages(id))[1]?.length, (16 << 20) + 1000)
  })

  test("an answer that the SDK cannot assemble is failed and reported", async (t) => {
    const { id, backend, stream, open } = await world(t, server)
    const chunks = [{ type: "text-start", id: "0" }, delta("a"), { ...delta("b"), id: "unknown" }, delta("c")]
    await backend.chats.respond(question(id, "one"), () => (ReadableStream as any).from(chunks))
    await backend.chats.flush()
    assert.equal(((await stream.read()).findLast(({ data }: any) => data.type === "chat-end")!.data as any).status, "failed")
    assert.match(String(backend.errors), /text-delta.*unknown/)
    await shows([open()], ["one", "a"])
  })

  test("a page shows what follows an error chunk when the turn has ended", async (t) => {
    const { id, backend } = await world(t, server)
    const chunks = [{ type: "text-start", id: "0" }, delta("a"), { type: "error", errorText: "broken" }, delta("b")]
    const generate = () => (ReadableStream as any).from(chunks)
    const respond: typeof fetch = (_, init) => backend.chats.respond(JSON.parse(String(init?.body)), generate)
    const tab = new Tab(t, server.url, { fetch: respond }, { id })
    await tab.sendMessage({ text: "one" })
    await shows([tab], ["one", "ab"], "error")
  })

  test("the snapshot of a fold of the server is not taken for that of the chat", async (t) => {
    const prefix = `${freshName()}/`
    await pushFold(server, prefix, "count by /type")
    const { chats } = await Backend.start(t, server.url, { prefix })
    const stream = ursula(server.url).stream(`${prefix}chat`)
    const ask = async (text: string) => {
      await chats.respond(question("chat", text), () => words(1))
      await chats.flush()
      return (await stream.info()).next
    }
    const first = await ask("one")
    await ask("two")
    await stream.trim(first)
    assert.match(String(await stream.snapshotType()), /fold=/)
    await ask("three")
    await stream.fork(`${prefix}fork`)
    for (const id of ["chat", "fork"]) assert.deepEqual(lines(await chats.messages(id)), ["two", "x", "three", "x"])
    await chats.clear("chat")
    assert.deepEqual(await chats.messages("chat"), [])
  })

  test("a page finds its turn in a chat that was trimmed completely, however slowly it loads", async (t) => {
    const { id, backend, stream } = await world(t, server)
    await backend.chats.respond(question(id, "one"), backend.generate)
    await backend.chats.flush()
    await stream.trim("now")
    const slow: typeof fetch = async (url, init) => {
      if (String(url).includes("chat-checkpoint")) await backend.chats.flush()
      return fetch(url, init)
    }
    const tab = new Tab(t, ursula(server.url, { fetch: slow }), { api: backend.api }, { id })
    await tab.sendMessage({ text: "two" })
    assert.equal(tab.error, undefined)
    await shows([tab], ["two", "re: two (1)"])
    await backend.chats.flush()
  })
})
