// Chats with the real `Chat` class: tabs, stops, changes of the history, tools, and failures.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"

import { Chat } from "@ai-sdk/react"
import { lastAssistantMessageIsCompleteWithApprovalResponses, lastAssistantMessageIsCompleteWithToolCalls } from "ai"
import type { ChatInit, UIMessage, UIMessageChunk } from "ai"
import { ursula } from "ursula-client"
import { UrsulaChatTransport } from "ursula-client/ai-sdk"
import type { ChatRecord, ChatsOptions } from "ursula-client/ai-sdk"
import { attributes } from "ursula-client/find"

import { Backend, Tab, lines, shows } from "./ai-sdk-world.js"
import { Program, Proxy, Server, conversation, eventually, freshName, suiteOwner } from "./harness.js"

const question = (id: string, text: string, messageId = text) => {
  return { id, trigger: "submit-message", message: { id: messageId, role: "user", parts: [{ type: "text", text }] } }
}
const words = (length: number): ReadableStream<UIMessageChunk> => {
  const deltas = Array.from({ length }, () => ({ type: "text-delta", id: "0", delta: "x" }))
  return (ReadableStream as any).from([{ type: "text-start", id: "0" }, ...deltas])
}
const toolPart = (chat: Tab): any => chat.lastMessage?.parts.find((part) => "toolCallId" in part)

suite("ai-sdk", () => {
  const owner = suiteOwner()
  let server: Server
  before(async () => void (server = await Server.start(owner)))

  async function world(t: TestContext, options: ChatsOptions = {}, { url }: { url: string } = server) {
    const id = freshName("chat").replace("/", "-")
    const backend = await Backend.start(t, url, options)
    const stream = ursula(url).stream<ChatRecord, unknown>(`chats/${id}`)
    const open = (init: ChatInit<UIMessage> = {}, api = backend.api) => new Tab(t, url, { api }, { id, ...init })
    const status = (wanted?: string) => eventually(async () => (await attributes(stream)).attributes["status"] === wanted, `${wanted}`)
    return { id, backend, stream, open, status }
  }

  test("turns appear in all tabs while they run, and after a reload", async (t) => {
    const { backend, stream, open, status } = await world(t, { attributes: { user: "ann" } })
    const [a, b] = [open(), open()]
    await a.sendMessage({ text: "one" })
    assert.deepEqual(lines(a.messages), ["one", "re: one (1)"])
    void b.sendMessage({ text: "hold" })
    await shows([a, b], ["one", "re: one (1)", "hold", "re: hold"], "streaming")
    const reloaded = open()
    await shows([reloaded], lines(a.messages), "streaming")
    await status("running")
    assert.deepEqual((await conversation(stream.url)).map(({ text }) => text), lines(a.messages))
    backend.release()
    await shows([a, b, reloaded, open()], ["one", "re: one (1)", "hold", "re: hold (3)"])
    await backend.chats.flush()
    assert.deepEqual((await attributes(stream)).attributes, { title: "one", status: "done", framework: "ai-sdk", user: "ann" })
    assert.equal(JSON.stringify(a.messages), JSON.stringify(await backend.chats.messages(a.id)))
  })

  for (const how of ["leave", "dispose"] as const) {
    test(`an answer is completed after ${how}`, async (t) => {
      const { id, backend, open } = await world(t)
      const requests: string[] = []
      const record: typeof fetch = (url, init) => (requests.push(JSON.parse(String(init?.body)).trigger), fetch(url, init))
      const tab = new Tab(t, server.url, { api: backend.api, fetch: record }, { id })
      void tab.sendMessage({ text: "hold" })
      await shows([tab], ["hold", "re: hold"], "streaming")
      await tab[how]()
      await shows([open()], ["hold", "re: hold"], "streaming")
      backend.release()
      await backend.chats.flush()
      assert.deepEqual([lines(await backend.chats.messages(id)), requests], [["hold", "re: hold (1)"], ["submit-message"]])
    })
  }

  test("any tab stops a silent model that another process runs", async (t) => {
    const { open, status } = await world(t)
    const other = Program.start(t, "ai-sdk-backend.ts", [server.url, "600000"])
    const [a, b] = [open({}, await other.reached("http")), open()]
    void a.sendMessage({ text: "hold" })
    await shows([a, b], ["hold", "re: hold"], "streaming")
    await b.stop()
    await other.reached("aborted")
    await shows([a, b], ["hold", "re: hold"])
    await status("stopped")
    await b.sendMessage({ text: "next" })
    await shows([a, b], ["hold", "re: hold", "next", "re: next (3)"])
  })

  test("a stop before the response of the backend stops the answer", async (t) => {
    const { id, backend, status } = await world(t)
    let stopped: Promise<void> | undefined
    const stopping: typeof fetch = async (url, init) => (await (stopped ??= tab.stop()), fetch(url, init))
    const tab: Tab = new Tab(t, server.url, { api: backend.api, fetch: stopping }, { id })
    await tab.sendMessage({ text: "hold" })
    await eventually(async () => (await backend.chats.messages(id)).length > 0)
    await status("stopped")
    await shows([tab], lines(await backend.chats.messages(id)))
  })

  test("a second resume replaces the first without stopping the answer", async (t) => {
    const { backend, open } = await world(t)
    const tab = open()
    await backend.chats.respond(question(tab.id, "hold"), backend.generate)
    await shows([tab], ["hold", "re: hold"], "streaming")
    void tab.resumeStream()
    await shows([open(), tab], ["hold", "re: hold"], "streaming")
    backend.release()
    await shows([tab], ["hold", "re: hold (1)"])
  })

  test("a chat that is not followed asks and resumes", async (t) => {
    const { id, backend } = await world(t)
    const chat = () => new Chat({ id, transport: new UrsulaChatTransport(server.url, { api: backend.api }) })
    const [a, b] = [chat(), chat()]
    const sent = a.sendMessage({ text: "hold" })
    await eventually(() => backend.held === 1)
    const resumed = b.resumeStream()
    await shows([b], ["re: hold"], "streaming")
    backend.release()
    await Promise.all([sent, resumed])
    assert.deepEqual([lines(a.messages), lines(b.messages)], [["hold", "re: hold (1)"], ["re: hold (1)"]])
  })

  test("regenerate, edit and clear change all tabs", async (t) => {
    const { backend, stream, open } = await world(t)
    const [a, b] = [open(), open()]
    for (const text of ["one", "two"]) await a.sendMessage({ text })
    const old = a.lastMessage!.id
    await a.regenerate()
    assert.notEqual(a.lastMessage!.id, old)
    await eventually(() => b.lastMessage?.id === a.lastMessage!.id)
    await shows([a, b], ["one", "re: one (1)", "two", "re: two (3)"])
    await b.regenerate({ messageId: b.messages[1]!.id })
    await shows([a, b], ["one", "re: one (1)"])
    void a.sendMessage({ text: "hold", messageId: a.messages[0]!.id })
    await shows([a, b], ["hold", "re: hold"], "streaming")
    await b.ursula.clear(b.id)
    await shows([a, b], [])
    await backend.chats.flush()
    assert.equal(backend.calls.at(-1)?.abortSignal?.aborted, true)
    assert.deepEqual((await attributes(stream)).attributes, { framework: "ai-sdk" })
    await a.sendMessage({ text: "new" })
    await shows([a, b, open()], ["new", "re: new (1)"])
  })

  test("a tool of the backend appears in tabs and in the console", async (t) => {
    const { stream, open } = await world(t)
    const [a, b] = [open(), open()]
    await a.sendMessage({ text: "use server" })
    await shows([a, b], ["use server", "[output-available]re: server ran (3)"])
    const turns = await conversation(stream.url)
    assert.deepEqual(turns.map(({ kind, title }) => `${kind} ${title}`), ["message user", "tool server", "message assistant"])
  })

  test("a tool of the page continues the answer once, although each tab runs it", async (t) => {
    const { backend, open } = await world(t)
    const withTool = () => {
      const tab: Tab = open({
        sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithToolCalls,
        onToolCall: ({ toolCall: { toolCallId } }) => void tab.addToolOutput({ tool: "page", toolCallId, output: "here" }),
      })
      return tab
    }
    const [a, b] = [withTool(), withTool()]
    await a.sendMessage({ text: "one" })
    await shows([a, b], ["one", "re: one (1)"])
    void a.sendMessage({ text: "hold, use page" })
    const start = ["one", "re: one (1)", "hold, use page"]
    await shows([a, b], [...start, "[output-available]re: here"], "streaming")
    const reloaded = withTool()
    await shows([reloaded], [...start, "[output-available]re: here"], "streaming")
    backend.release()
    await shows([a, b, reloaded], [...start, "[output-available]re: here (5)"])
    assert.equal(backend.calls.length, 3)
  })

  for (const approved of [true, false]) {
    test(`a tab that is opened later ${approved ? "approves" : "denies"} a tool call`, async (t) => {
      const { backend, open } = await world(t)
      const init = { sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses }
      const a = open(init)
      await a.sendMessage({ text: "use guarded" })
      const b = open(init)
      await shows([a, b], ["use guarded", "[approval-requested]"])
      await b.addToolApprovalResponse({ id: toolPart(b).approval.id, approved })
      const answer = approved ? "[output-available]re: guarded ran (3)" : "[output-denied]re: execution-denied (3)"
      await shows([a, b, open()], ["use guarded", answer])
      assert.deepEqual(backend.executed, approved ? ["guarded"] : [])
    })
  }

  test("the backend takes only the results of tools from an answer, and only once", async (t) => {
    const { id, backend, stream, open } = await world(t)
    const tab = open()
    await tab.sendMessage({ text: "use page" })
    const seen = (await stream.read()).map(({ data }) => (data as any).turn).at(-1)
    const parts = [{ ...toolPart(tab), state: "output-available", output: "here" }, { type: "text", text: "changed" }]
    const body = { id, trigger: "submit-message", seen, message: { ...tab.lastMessage, parts } }
    const responses = await Promise.all([1, 2, 3].map(() => backend.chats.respond(body, backend.generate)))
    assert.deepEqual(responses.map(({ status }) => status).toSorted(), [200, 409, 409])
    await shows([tab], ["use page", "[output-available]re: here (3)"])
    assert.equal((await backend.chats.respond(body, backend.generate)).status, 409)
  })

  test("a new question ends the answer of another backend, and the two never interleave", async (t) => {
    const { backend, stream, open } = await world(t)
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
    const { stream, open } = await world(t)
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
    const { stream, open } = await world(t)
    const tab = open()
    const { message } = question(tab.id, "one") as { message: UIMessage }
    await stream.appendMany([{ type: "chat-turn", turn: "t", timeoutMs: 1, message }, { type: "start", messageId: "m" }])
    await shows([tab], ["one", ""], "error")
    await stream.appendMany([{ type: "text-start", id: "0" }, { type: "text-delta", id: "0", delta: "late" }])
    await eventually(() => lines(tab.messages)[1] === "late")
  })

  test("an error of the model or of the program fails the turn without its text", async (t) => {
    const { id, backend, stream, open, status } = await world(t)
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
    const { backend, open } = await world(t, {}, durable)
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
    const { backend, open } = await world(t, {}, proxy)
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

  test("a deleted chat ends its answer, and begins again", async (t) => {
    const { backend, stream, open } = await world(t)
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
    const { id, backend, stream, open } = await world(t)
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

  test("a snapshot replaces the chunks of earlier answers, also after a trim", async (t) => {
    const { id, backend, stream, open } = await world(t)
    await backend.chats.respond(question(id, "long"), () => words(2000))
    await backend.chats.flush()
    const { next } = await stream.info()
    assert.equal((await stream.snapshot())?.next, next)
    await stream.trim(next)
    await open().sendMessage({ text: "two" })
    await shows([open()], ["long", "x".repeat(2000), "two", "re: two (3)"])
    await backend.chats.flush()
    assert.equal((await stream.snapshot())?.next, next)
    await stream.trim("now")
    await open().sendMessage({ text: "three" })
    await shows([open()], ["three", "re: three (1)"])
  })

  test("any id is a chat of its own, and a bad request is refused", async (t) => {
    const prefix = `${freshName()}/`
    const { backend } = await world(t, { prefix })
    const ids = ["..", "a/state", "%2F", "ü".repeat(600)]
    for (const [n, id] of ids.entries()) {
      const tab = new Tab(t, server.url, { api: backend.api, prefix }, { id })
      await tab.sendMessage({ text: `${n}` })
      await shows([tab], [`${n}`, `re: ${n} (1)`])
    }
    const good = question("bad", "text")
    const messages = [undefined, { ...good.message, role: "system" }, { ...good.message, parts: [null] }]
    for (const body of [null, { ...good, id: 1 }, { ...good, trigger: "x" }, ...messages.map((message) => ({ ...good, message }))]) {
      assert.equal((await backend.chats.respond(body, backend.generate)).status, 400)
    }
    assert.equal((await ursula(server.url).list(prefix)).length, ids.length)
  })

  test("a page needs only a token that reads its chat", async (t) => {
    const folder = mkdtempSync(join(tmpdir(), "ursula-keys-"))
    t.after(() => rmSync(folder, { recursive: true }))
    const token = (...args: string[]) => execFileSync(process.env["URSULA_PROGRAM"]!, ["token", ...args], { cwd: folder, encoding: "utf8" })
    token("key", "key")
    const { url } = await Server.start(t, { URSULA_DEV_GATEWAY: `{token_keys=[${JSON.stringify(join(folder, "key.json"))}]}` })
    const client = (...grant: string[]) => ursula(url, { token: token("create", "--key", "key.pem", ...grant).trim() })
    const backend = await Backend.start(t, client("--prefix", "chats/", "--allow", "read,append,create,snapshot"))
    const tab = new Tab(t, client("--stream", "chats/mine", "--allow", "read"), { api: backend.api }, { id: "mine" })
    void tab.sendMessage({ text: "hold" })
    await shows([tab], ["hold", "re: hold"], "streaming")
    await tab.stop()
    await backend.chats.flush()
    await tab.ursula.clear("mine")
    await shows([tab], [])
    const stranger = new Tab(t, url, { api: backend.api }, { id: "mine" })
    await stranger.sendMessage({ text: "two" })
    assert.deepEqual([stranger.status, stranger.errors.length, tab.errors, backend.calls.length], ["error", 1, [], 1])
  })
})
