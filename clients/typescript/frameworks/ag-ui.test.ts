// `ursula-client/ag-ui` with the real client of AG-UI: turns, readers, edits, aborts and clearing.
import assert from "node:assert/strict"
import { json } from "node:stream/consumers"
import { before, suite, test } from "node:test"

import { HttpAgent } from "@ag-ui/client"
import type { RunAgentInput } from "@ag-ui/client"
import { lastValueFrom, map } from "rxjs"
import { UrsulaAgent } from "ursula-client/ag-ui"
import type { UrsulaAgentOptions } from "ursula-client/ag-ui"
import { attributes } from "ursula-client/find"

import { Scripted, answer, eventsOf, gate, isPaused, pushAgUiFold, say, texts } from "./ag-ui-script.js"
import { Guide, Server, conversation, eventually, freshName, serve, suiteOwner } from "./harness.js"

for (const prefix of ["plain/", "folded/"]) {
  suite(`threads in ${prefix}`, () => {
    const owner = suiteOwner()
    let server: Server
    before(async () => {
      server = await Server.start(owner)
      if (prefix === "folded/") await pushAgUiFold(server, prefix)
    })

    /** Makes agents for a new thread. */
    const thread = (threadId = freshName()) => {
      const open = (options: UrsulaAgentOptions = {}) => {
        const agent = new UrsulaAgent(server.url, { agent: new Scripted(), threadId, prefix, ...options })
        owner.after(() => agent.abortRun())
        return agent
      }
      const stored = async () => {
        const reader = open({ agent: undefined })
        await reader.connectAgent()
        return reader
      }
      return { open, stored, described: async () => (await attributes(open().stream)).attributes }
    }

    test("stores each message once, and a new agent continues the thread", async () => {
      const { open, stored, described } = thread("../ü/state")
      const first = open({ attributes: { user: "ada" } })
      await say(first, "one")
      await say(first, "two")
      const scripted = new Scripted()
      const second = open({ agent: scripted })
      await say(second, "three")
      assert.deepEqual(texts(scripted.inputs[0]!), ["one", "re: one", "two", "re: two", "three"])
      assert.deepEqual([texts(second), second.state], [[...texts(scripted.inputs[0]!), "re: three"], { turns: 3 }])
      const reader = await stored()
      assert.deepEqual([reader.messages, reader.state], [second.messages, second.state])
      const records = JSON.stringify((await first.stream.read()).map(({ data }) => data))
      assert.equal(records.split("user-one").length, 2)
      assert.doesNotMatch(records, /SNAPSHOT/)
      const run = scripted.inputs[0]!.runId
      assert.deepEqual(await described(), { title: "one", status: "done", framework: "ag-ui", user: "ada", run })
    })

    test("the attributes have the tokens of all runs, and the cause of a failure until the next run", async () => {
      const { open, described } = thread()
      const agent = new Scripted(function* ({ threadId, runId, messages }) {
        const usage = [{ model: "m", inputTokens: 3, outputTokens: 2 }]
        const isBad = messages.at(-1)?.content === "bad"
        yield { type: "RUN_STARTED", threadId, runId }
        yield isBad ? { type: "RUN_ERROR", message: "no quota", usage } : { type: "RUN_FINISHED", threadId, runId, usage }
      })
      const outcomes = []
      for (const text of ["bad", "good"]) {
        await say(open({ agent }), text)
        const { status, model, tokens, error } = await described()
        outcomes.push([status, model, tokens, error])
      }
      assert.deepEqual(outcomes, [["failed", "m", 5, "no quota"], ["done", "m", 10, undefined]])
    })

    test("a reader and the console join in the middle of a tool call", async () => {
      const [{ open, described }, pause] = [thread(), gate()]
      const [writer, reader] = [open({ agent: new Scripted(answer(pause.wait)) }), open()]
      const running = say(writer, "one")
      await eventually(() => isPaused(writer))
      const reading = reader.connectAgent()
      await eventually(() => isPaused(reader))
      assert.equal((await described())["status"], "running")
      const turns = (await conversation(writer.stream.url)).map(({ kind, title, text }) => (kind === "note" ? title : `${title}|${text}`))
      assert.deepEqual(turns, ["user|one", "think|", "STATE_DELTA", "assistant|re: ", 'look|{"a":'])
      pause.open()
      await Promise.all([running, reading])
      assert.deepEqual([reader.messages, reader.state], [writer.messages, { turns: 1 }])
    })

    test("stores what a caller removes or edits, and keeps what it has not seen", async () => {
      const { open, stored } = thread()
      const [editor, other] = [open(), open()]
      await say(editor, "one")
      await say(other, "two")
      editor.setMessages([{ id: "user-one", role: "user", content: "edited" }])
      await say(editor, "three")
      assert.deepEqual(texts(editor), ["edited", "two", "re: two", "three", "re: three"])
      other.setState({ turns: 10 })
      await say(other, "four")
      assert.deepEqual([texts(other), other.state], [[...texts(editor), "four", "re: four"], { turns: 11 }])
      assert.deepEqual((await stored()).messages, other.messages)
    })

    test("an initial state starts a thread, but does not reset one", async () => {
      const { open, stored } = thread()
      for (const text of ["one", "two"]) await say(open({ initialState: { turns: 10 } }), text)
      assert.deepEqual((await stored()).state, { turns: 12 })
    })

    test("a server that passes on the inputs of its clients loses no message, and stores no forwardedProps", async () => {
      const { open, stored } = thread()
      const scripted = new Scripted()
      const agent = open({ agent: scripted })
      const input = (content: string): RunAgentInput => {
        const messages = [{ id: content, role: "user" as const, content }]
        return { threadId: agent.threadId, runId: content, messages, state: {}, tools: [], context: [], forwardedProps: { key: "secret" } }
      }
      await Promise.all(["a", "b"].map((content) => lastValueFrom(agent.run(input(content)))))
      await lastValueFrom(agent.run(input("c")))
      assert.deepEqual(texts(await stored()).toSorted(), ["a", "b", "c", "re: a", "re: b", "re: c"])
      assert.deepEqual(scripted.inputs[0]?.forwardedProps, { key: "secret" })
      assert.doesNotMatch(JSON.stringify(await agent.stream.read()), /secret/)
    })

    test("abort ends the request of an HttpAgent and the run for all readers, and a clone goes on", async (t) => {
      const { open, stored, described } = thread()
      let [requests, closed] = [0, 0]
      const url = await serve(t, async (request, response) => {
        const isFirst = requests++ === 0
        response.writeHead(200, { "content-type": "text/event-stream" }).on("close", () => (closed += 1))
        const events = answer(() => (isFirst ? gate().wait() : Promise.resolve()))((await json(request)) as RunAgentInput)
        for await (const event of events) response.write(`data: ${JSON.stringify(event)}\n\n`)
        response.end()
      })
      const http = new HttpAgent({ url })
      http.use((input, next) => next.run(input).pipe(map((event) => (event["delta"] === "two" ? { ...event, delta: "2" } : event))))
      const [writer, reader] = [open({ agent: http }), open()]
      const running = say(writer, "one")
      await eventually(() => isPaused(writer))
      const [events, reading] = [eventsOf(reader), reader.connectAgent()]
      await eventually(() => isPaused(reader))
      writer.abortRun()
      await Promise.all([running, reading, eventually(() => closed === 1)])
      assert.deepEqual([events.at(-1)?.["code"], (await described())["status"]], ["abort", "stopped"])
      await say(writer.clone(), "two")
      assert.deepEqual(texts(await stored()), ["one", "re: ", "two", "re: 2"])
    })

    test("a run that is aborted while it waits for its turn stores nothing", async () => {
      const [{ open, stored }, pause] = [thread(), gate()]
      const [first, second] = [open({ agent: new Scripted(answer(pause.wait)) }), open()]
      const running = say(first, "one")
      await eventually(() => isPaused(first))
      const [events, waiting] = [eventsOf(second), say(second, "two")]
      await first.stream.info()
      second.abortRun()
      await waiting
      pause.open()
      await running
      assert.deepEqual([events.map(({ code }) => code), texts(await stored())], [["abort"], ["one", "re: one"]])
    })

    test("a run goes on when its caller detaches", async () => {
      const [{ open }, pause] = [thread(), gate()]
      const writer = open({ agent: new Scripted(answer(pause.wait)) })
      const running = say(writer, "one")
      await eventually(() => isPaused(writer))
      await Promise.all([writer.detachActiveRun(), running])
      pause.open()
      await say(writer, "two")
      assert.deepEqual(texts(writer), ["one", "re: one", "two", "re: two"])
    })

    test("an agent that fails, or ends early, ends its run for readers", async (t) => {
      t.mock.method(console, "error", () => {})
      const { open, described } = thread()
      const lastEvent = async () => {
        const reader = open()
        const events = eventsOf(reader)
        await reader.connectAgent()
        return events.at(-1)
      }
      await assert.rejects(say(open({ agent: new Scripted(answer(() => Promise.reject(new Error("no model")))) }), "one"), /no model/)
      assert.deepEqual([await lastEvent(), (await described())["status"]], [{ type: "RUN_ERROR", message: "no model" }, "failed"])
      await say(open({ agent: new Scripted(({ threadId, runId }) => [{ type: "RUN_STARTED", threadId, runId }]) }), "two")
      assert.equal((await lastEvent())?.["code"], "incomplete")
    })

    test("a reader gets the interrupts that it has to answer", async () => {
      const { open, stored } = thread()
      const interrupts = [{ id: "approve", reason: "confirmation" }]
      const scripted = new Scripted(({ threadId, runId, resume }) => [
        { type: "RUN_STARTED", threadId, runId },
        { type: "RUN_FINISHED", threadId, runId, ...(resume ? {} : { outcome: { type: "interrupt", interrupts } }) },
      ])
      await say(open({ agent: scripted }), "one")
      const next = open({ agent: scripted })
      await next.connectAgent()
      assert.deepEqual(next.pendingInterrupts, interrupts)
      await next.runAgent({ resume: [{ interruptId: "approve", status: "resolved" }] })
      assert.deepEqual((await stored()).pendingInterrupts, [])
    })

    test("clear fails an open run, reaches a follower, leaves a fork alone, and the thread goes on", async (t) => {
      t.mock.method(console, "error", () => {})
      const [{ open, stored, described }, pause] = [thread(), gate()]
      const [stale, writer, follower] = [open(), open({ agent: new Scripted(answer(pause.wait)) }), open({ follow: true })]
      await open().clear()
      const following = follower.connectAgent()
      await say(stale, "private")
      await stale.stream.fork(`${prefix}fork`)
      const running = say(writer, "two")
      await eventually(() => isPaused(writer) && isPaused(follower))
      await open().clear()
      pause.open()
      await assert.rejects(running, { code: "lease_lost" })
      await eventually(() => follower.messages.length === 0)
      assert.deepEqual(await described(), { framework: "ag-ui" })
      assert.doesNotMatch(JSON.stringify([await stale.stream.read(), await stale.stream.snapshot()]), /private/)
      await say(stale, "three")
      assert.deepEqual([texts(await stored()), stale.state], [["three", "re: three"], { turns: 1 }])
      await eventually(() => texts(follower).join() === "three,re: three")
      follower.abortRun()
      await following
      const fork = open({ threadId: "fork" })
      await say(fork, "four")
      assert.deepEqual(texts(fork), ["private", "re: private", "four", "re: four"])
    })

    test("a history that exceeds an append reaches all readers, also after an edit and a clear", async () => {
      const { open, stored } = thread()
      const photos = ["a", "b"].map((id) => ({ id, role: "user" as const, content: "日".repeat(3 << 20) }))
      const echo = new Scripted(({ threadId, runId, messages }) => [
        { type: "RUN_STARTED", threadId, runId },
        { type: "MESSAGES_SNAPSHOT", messages: [...messages, { id: "seen", role: "assistant", content: "seen" }] },
        { type: "RUN_FINISHED", threadId, runId },
      ])
      const [writer, follower] = [open({ agent: echo }), open({ follow: true })]
      const following = follower.connectAgent()
      const lengths = (agent: UrsulaAgent) => agent.messages.map(({ id, content }) => `${id} ${String(content).length}`).join()
      const agree = async (expected: string) => {
        assert.deepEqual([lengths(writer), lengths(await stored())], [expected, expected])
        await eventually(() => lengths(follower) === expected)
      }
      writer.addMessages(photos)
      await writer.runAgent()
      await agree(`a ${3 << 20},b ${3 << 20},seen 4`)
      writer.setMessages([{ ...photos[0]!, content: "small" }])
      await writer.runAgent()
      await agree("a 5,seen 4")
      await open().clear()
      await writer.runAgent()
      await agree("seen 4")
      if (prefix === "folded/") assert.deepEqual(texts((await writer.stream.folded())!.data), ["seen"])
      follower.abortRun()
      await following
    })

    test("a deleted thread begins again, also for a follower", async () => {
      const { open, stored } = thread()
      const [writer, follower] = [open(), open({ follow: true })]
      await say(writer, "one")
      const following = follower.connectAgent()
      await eventually(() => follower.messages.length === 2)
      await writer.stream.delete()
      await eventually(() => follower.messages.length === 0)
      await say(open(), "two")
      await say(writer, "three")
      assert.deepEqual(texts(await stored()), ["two", "re: two", "three", "re: three"])
      await eventually(() => texts(follower).join() === texts(writer).join())
      await Promise.all([follower.detachActiveRun(), following])
    })

    test("a trimmed thread is complete with the fold, and an error without it", async (t) => {
      t.mock.method(console, "error", () => {})
      const { open, stored } = thread()
      const writer = open()
      await say(writer, "one")
      const { next } = await writer.stream.info()
      await say(writer, "two")
      for (const before of [next, "now"]) {
        await writer.stream.trim(before)
        if (prefix === "folded/") assert.deepEqual((await stored()).messages, writer.messages)
        else await assert.rejects(stored(), { code: "offset_gone" })
      }
      await writer.clear()
      await say(writer, "three")
      assert.deepEqual(texts(await stored()), ["three", "re: three"])
    })
  })
}

test("the example of the guide prints what the guide shows", async (t) => {
  const server = await Server.start(t)
  await pushAgUiFold(server, "ag-ui/")
  const guide = new Guide("ag-ui", { "http://127.0.0.1:4437": server.url })
  assert.deepEqual([await guide.start(t, "thread.mjs").endsWith(0), await guide.start(t, "state.mjs").endsWith(0)], guide.outputs)
})
