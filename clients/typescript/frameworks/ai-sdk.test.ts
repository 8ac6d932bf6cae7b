// Chats with the real `Chat` class: tabs, stops, changes of the history, and tools.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import { Chat } from "@ai-sdk/react"
import { DefaultChatTransport, createUIMessageStreamResponse } from "ai"
import type { UIMessage } from "ai"
import { lastAssistantMessageIsCompleteWithApprovalResponses, lastAssistantMessageIsCompleteWithToolCalls } from "ai"
import { UrsulaChatTransport } from "ursula-client/ai-sdk"
import { attributes } from "ursula-client/find"

import { Tab, lines, question, shows, toolPart, words, world } from "./ai-sdk-world.js"
import { Program, Server, conversation, eventually, suiteOwner } from "./harness.js"

suite("ai-sdk", () => {
  const owner = suiteOwner()
  let server: Server
  before(async () => void (server = await Server.start(owner)))

  test("turns appear in all tabs while they run, and after a reload", async (t) => {
    const { backend, stream, open, status } = await world(t, server, { attributes: { user: "ann" } })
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
    const { run, ...others } = (await attributes(stream)).attributes
    assert.deepEqual((await stream.read()).slice(-4).map(({ data }) => data), [
      { type: "chat-end", turn: run, status: "done" },
      ...JSON.parse(JSON.stringify(a.messages)).slice(2).map((message: UIMessage, n: number) => ({ type: "chat-message", index: 2 + n, message })),
      { type: "chat-checkpoint", count: 4, turn: run, status: "done" },
    ])
    assert.deepEqual((await conversation(stream.url)).map(({ text }) => text), lines(a.messages))
    assert.deepEqual(others, { title: "one", status: "done", framework: "ai-sdk", user: "ann" })
    assert.equal(JSON.stringify(a.messages), JSON.stringify(await backend.chats.messages(a.id)))
  })

  for (const how of ["leave", "dispose"] as const) {
    test(`an answer is completed after ${how}`, async (t) => {
      const { id, backend, open } = await world(t, server)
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
    const { open, status } = await world(t, server)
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
    const { id, backend, status } = await world(t, server)
    let stopped: Promise<void> | undefined
    const stopping: typeof fetch = async (url, init) => (await (stopped ??= tab.stop()), fetch(url, init))
    const tab: Tab = new Tab(t, server.url, { api: backend.api, fetch: stopping }, { id })
    await tab.sendMessage({ text: "hold" })
    await eventually(async () => (await backend.chats.messages(id)).length > 0)
    await status("stopped")
    await shows([tab], lines(await backend.chats.messages(id)))
  })

  test("a second resume replaces the first without stopping the answer", async (t) => {
    const { backend, open } = await world(t, server)
    const tab = open()
    await backend.chats.respond(question(tab.id, "hold"), backend.generate)
    await shows([tab], ["hold", "re: hold"], "streaming")
    void tab.resumeStream()
    await shows([open(), tab], ["hold", "re: hold"], "streaming")
    backend.release()
    await shows([tab], ["hold", "re: hold (1)"])
  })

  test("a chat that is not followed asks and resumes", async (t) => {
    const { id, backend } = await world(t, server)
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
    const { backend, stream, open } = await world(t, server)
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

  test("the attributes have the model and the tokens of the metadata, and the cause of a failure until the next turn", async (t) => {
    const { id, backend: { chats }, stream } = await world(t, server)
    const finish = { type: "finish", messageMetadata: { model: "m", totalUsage: { inputTokens: 3, outputTokens: 2 } } }
    const outcomes = []
    for (const [index, last] of [finish, { type: "error", errorText: "no quota" }, finish].entries()) {
      await (await chats.respond(question(id, `q${index}`), () => (ReadableStream as any).from([{ type: "start" }, last]))).text()
      await chats.flush()
      const { status, model, tokens, error } = (await attributes(stream)).attributes
      outcomes.push([status, model, tokens, error])
    }
    assert.deepEqual(outcomes, [["done", "m", 5, undefined], ["failed", "m", 5, "no quota"], ["done", "m", 10, undefined]])
  })

  test("a tool of the backend appears in tabs and in the console", async (t) => {
    const { stream, open } = await world(t, server)
    const [a, b] = [open(), open()]
    await a.sendMessage({ text: "use server" })
    await shows([a, b], ["use server", "[output-available]re: server ran (3)"])
    const turns = await conversation(stream.url)
    assert.deepEqual(turns.map(({ kind, title }) => `${kind} ${title}`), ["message user", "tool server", "message assistant"])
  })

  test("a tool of the page continues the answer once, although each tab runs it", async (t) => {
    const { backend, open } = await world(t, server)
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
      const { backend, open } = await world(t, server)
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

  test("a tool call that is cut off gets an error as its result, and does not run again", async (t) => {
    const { backend, open } = await world(t, server)
    backend.holdsTools = true
    const [a, b] = [open({ sendAutomaticallyWhen: lastAssistantMessageIsCompleteWithApprovalResponses }), open()]
    await a.sendMessage({ text: "use guarded" })
    await a.addToolApprovalResponse({ id: toolPart(a).approval.id, approved: true })
    await eventually(() => backend.held === 1)
    await shows([b], ["use guarded", "[approval-responded]"], "streaming")
    await b.stop()
    await shows([a, b], ["use guarded", "[output-error]"])
    await b.sendMessage({ text: "next" })
    await shows([a, b], ["use guarded", "[output-error]", "next", "re: next (4)"])
    assert.deepEqual(backend.executed, ["guarded"])
  })

  test("a tab whose callback throws does not replay the answer, and shows it at its end", async (t) => {
    const { backend, open } = await world(t, server)
    let calls = 0
    const broken = open({ onToolCall: () => assert.fail(`call ${(calls += 1)}`) })
    await backend.chats.respond(question(broken.id, "hold, use server"), backend.generate)
    await eventually(() => calls > 0)
    await shows([open()], ["hold, use server", "[output-available]re: server ran"], "streaming")
    backend.release()
    await shows([broken], ["hold, use server", "[output-available]re: server ran (3)"], "error")
    assert.equal(calls, 1)
  })

  test("the backend takes only the results of tools from an answer, and only once", async (t) => {
    const { id, backend, stream, open } = await world(t, server)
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

  for (const how of ["output", "error", "approval", "output for an earlier answer"]) {
    test(`a question takes the page's ${how} along, as with the default transport`, async (t) => {
      const { backend, open } = await world(t, server)
      const converse = async (chat: Chat<UIMessage>) => {
        await chat.sendMessage({ text: how === "approval" ? "use guarded" : "use page" })
        const { toolCallId, approval } = toolPart(chat)
        if (how.includes("earlier")) await chat.sendMessage({ text: "wait" })
        if (how === "approval") await chat.addToolApprovalResponse({ id: approval.id, approved: false, reason: "no" })
        else if (how === "error") await chat.addToolOutput({ tool: "page", toolCallId, state: "output-error", errorText: "none" })
        else await chat.addToolOutput({ tool: "page", toolCallId, output: "14C" })
        await chat.sendMessage({ text: "next" })
        return [lines(chat.messages), JSON.parse(JSON.stringify(backend.calls.at(-1)?.prompt).replace(/"approvalId":"[^"]*",/g, ""))]
      }
      const direct: typeof fetch = async (_, init) => {
        const { messages } = JSON.parse(String(init?.body))
        return createUIMessageStreamResponse({ stream: await backend.generate({ messages, abortSignal: t.signal }) })
      }
      const expected = await converse(new Chat({ transport: new DefaultChatTransport({ fetch: direct }) }))
      const [tab, other] = [open(), open()]
      assert.deepEqual(await converse(tab), expected)
      await shows([tab, other, open()], expected[0])
    })
  }

  test("a question that ends an answer takes the output for its call along", async (t) => {
    const { id, backend, open } = await world(t, server)
    const tab = open()
    const call = { type: "tool-input-available", toolCallId: "call", toolName: "page", input: {} } as const
    await backend.chats.respond(question(id, "one"), () => new ReadableStream({ start: (out) => out.enqueue(call) }))
    await shows([tab], ["one", "[input-available]"], "streaming")
    await tab.addToolOutput({ tool: "page", toolCallId: "call", output: "14C" })
    await tab.sendMessage({ text: "two" })
    await shows([tab, open()], ["one", "[output-available]", "two", "re: two (4)"])
  })

  test("a question changes no result that is stored", async (t) => {
    const { id, backend, open } = await world(t, server)
    const tab = open()
    await tab.sendMessage({ text: "use server" })
    const results = [{ id: tab.lastMessage!.id, parts: [{ ...toolPart(tab), output: "changed" }] }]
    assert.equal((await backend.chats.respond({ ...question(id, "two"), results: [null] }, backend.generate)).status, 400)
    assert.equal((await backend.chats.respond({ ...question(id, "two"), results }, backend.generate)).status, 200)
    await backend.chats.flush()
    assert.doesNotMatch(JSON.stringify(await backend.chats.messages(id)), /changed/)
  })

  test("a repeated request is refused, and removes nothing", async (t) => {
    const { id, backend } = await world(t, server)
    const statuses: number[] = []
    for (const text of ["one", "one", "two", "one"]) {
      statuses.push((await backend.chats.respond(question(id, text), backend.generate)).status)
      await backend.chats.flush()
    }
    assert.deepEqual(statuses, [200, 409, 200, 409])
    assert.deepEqual(lines(await backend.chats.messages(id)), ["one", "re: one (1)", "two", "re: two (3)"])
  })

  test("an outdated page neither edits nor regenerates", async (t) => {
    const { id, backend, open } = await world(t, server)
    const [a, b, c] = [open(), open(), open()]
    await a.sendMessage({ text: "one" })
    await shows([a, b, c], ["one", "re: one (1)"])
    for (const tab of [b, c]) tab.leave()
    const unfollowed = new Chat({ id, messages: a.messages, transport: new UrsulaChatTransport(server.url, { api: backend.api }) })
    void a.sendMessage({ text: "hold" })
    await shows([a], ["one", "re: one (1)", "hold", "re: hold"], "streaming")
    await Promise.all([b.regenerate(), c.sendMessage({ text: "edit", messageId: c.messages[0]!.id }), unfollowed.regenerate()])
    for (const chat of [b, c, unfollowed]) assert.match(String(chat.error), /chat has changed/)
    backend.release()
    await shows([a], ["one", "re: one (1)", "hold", "re: hold (3)"])
  })

  test("a page whose regenerate is overtaken shows the newer turn", async (t) => {
    const { id, backend } = await world(t, server)
    const overtaken: typeof fetch = async (url, init) => {
      if (String(init?.body).includes("regenerate")) await backend.chats.respond(question(id, "two"), backend.generate)
      return fetch(url, init)
    }
    const tab = new Tab(t, server.url, { api: backend.api, fetch: overtaken }, { id })
    await tab.sendMessage({ text: "one" })
    await tab.regenerate()
    await shows([tab], ["one", "re: one (1)", "two", "re: two (3)"])
  })

  test("the promise for waitUntil ends when the answer, its status and its records are stored", async (t) => {
    const answers: Promise<void>[] = []
    const { id, backend, stream } = await world(t, server, { waitUntil: (answer) => answers.push(answer) })
    await backend.chats.respond(question(id, "long"), () => words(2000))
    assert.equal(answers.length, 1)
    await answers[0]
    const [records, labels] = await Promise.all([stream.read(), attributes(stream)])
    assert.deepEqual([(records.at(-1)!.data as any).type, labels.attributes["status"]], ["chat-checkpoint", "done"])
    await backend.chats.respond(question(id, "hold"), backend.generate)
    await eventually(() => backend.held === 1)
    await stream.delete()
    backend.release()
    // A rejection would be unhandled on some platforms.
    await answers[1]
    assert.deepEqual([answers.length, backend.errors.length > 0], [2, true])
  })
})
