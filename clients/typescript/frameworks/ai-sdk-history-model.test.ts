// Random turns, edits, tools and branches. The model is a `Chat` of the SDK with its default transport, which stores nothing.
import assert from "node:assert/strict"
import { test } from "node:test"
import { isDeepStrictEqual } from "node:util"

import { Chat } from "@ai-sdk/react"
import { DefaultChatTransport, createUIMessageStreamResponse } from "ai"
import type { UIMessage } from "ai"
import { ursula } from "ursula-client"
import { UrsulaChats } from "ursula-client/ai-sdk"

import { NO_RELEASE, chatsOfRelease } from "./ai-sdk-release.js"
import { Backend, Tab, lines } from "./ai-sdk-world.js"
import { Server, eventually, generator, seedsOf, suiteOwner } from "./harness.js"

const STEPS = 40
/** A result of this size becomes a file. */
const LARGE = "x".repeat(40_000)

const server = await Server.start(suiteOwner())

/** Without the ids, which are random. */
function comparable(messages: UIMessage[]): unknown {
  return JSON.parse(JSON.stringify(messages, (key, value) => (key === "id" ? undefined : value)))
}

function waitingPart({ parts }: UIMessage): any {
  return parts.find((part) => "toolCallId" in part && ["input-available", "approval-requested"].includes(part.state))
}

for (const seed of seedsOf(4)) {
  test(`ai-sdk: stored messages are those that the SDK assembles, seed ${seed}`, { skip: NO_RELEASE }, async (t) => {
    const random = generator(seed)
    const pick = <T>(items: T[]) => items[random(items.length)]!
    const prefix = `seed-${seed}/`
    const { generate } = await Backend.start(t, server.url)
    const backends = [new UrsulaChats(server.url, { prefix }), new UrsulaChats(server.url, { prefix })]
    const old = await chatsOfRelease(server.url, { prefix })
    const oldSteps = pick([0, 5, 15])
    let [id, step] = ["chat", 0]

    const direct: typeof fetch = async (_, init) => {
      const { messages } = JSON.parse(String(init?.body))
      return createUIMessageStreamResponse({ stream: await generate({ messages, abortSignal: t.signal }) })
    }
    const model = new Chat({ transport: new DefaultChatTransport({ fetch: direct }) })

    const respond: typeof fetch = (_, init) => (step < oldSteps ? old : pick(backends)).respond(JSON.parse(String(init?.body)), generate)
    const open = () => new Tab(t, server.url, { prefix, fetch: respond, last: pick([1, 2, 3, 8, Infinity]) }, { id })
    let tabs = [open(), open()]

    const agrees = (tab: Tab) => {
      const isSuffix = isDeepStrictEqual(comparable(tab.messages), comparable(model.messages.slice(-tab.messages.length)))
      return (isSuffix && tab.status === "ready") || new Error(JSON.stringify([step, lines(tab.messages), lines(model.messages), tab.status]))
    }

    /** The id that a tab has for a message of the model, after it has scrolled back to the message before that. */
    const reach = async (tab: Tab, index: number) => {
      while (tab.messages.length < model.messages.length - Math.max(0, index - 1)) await tab.ursula.loadEarlier(id)
      return tab.messages.at(index - model.messages.length)!.id
    }

    /** Gives both chats the result of a waiting call. */
    const resolve = async (tab: Tab, index: number) => {
      await reach(tab, index)
      const [approved, output] = [random(2) === 0, pick(["small", LARGE])]

      for (const chat of [tab, model]) {
        const { toolCallId, approval } = waitingPart(chat.messages.at(index - model.messages.length)!)
        await (approval ? chat.addToolApprovalResponse({ id: approval.id, approved }) : chat.addToolOutput({ tool: "page", toolCallId, output }))
      }
    }

    for (; step < STEPS; step++) {
      const tab = pick(tabs)
      const text = `${pick(["ask", "ask", "use server", "use page", "use guarded"])} step${step}.`
      const earlier = 2 * random(model.messages.length / 2)
      const waiting = model.messages.findIndex(waitingPart)
      const action = model.messages.length === 0 ? "ask" : pick(["ask", "ask", "ask", "ask", "edit", "regenerate", "branch", "reload"])

      if (waiting >= 0 && (waitingPart(model.messages[waiting]!).approval || random(2) === 0)) {
        const next = waiting === model.messages.length - 1 ? undefined : { text }
        await resolve(tab, waiting)
        await Promise.all([tab.sendMessage(next), model.sendMessage(next)])
      } else if (action === "ask") {
        await Promise.all([tab.sendMessage({ text }), model.sendMessage({ text })])
      } else if (action === "edit") {
        await tab.sendMessage({ text, messageId: await reach(tab, earlier) })
        await model.sendMessage({ text, messageId: model.messages[earlier]!.id })
      } else if (action === "regenerate") {
        await tab.regenerate({ messageId: await reach(tab, earlier + 1) })
        await model.regenerate({ messageId: model.messages[earlier + 1]!.id })
      } else {
        if (action === "branch" && earlier > 0 && step >= oldSteps) {
          id = await pick(backends).fork(id, { before: await reach(tab, earlier) })
          model.messages = model.messages.slice(0, earlier)
        } else if (action === "branch") {
          await ursula(server.url).stream(prefix + id).fork(prefix + (id = `fork-${step}`))
        }
        for (const other of tabs) other.leave()
        tabs = [open(), open()]
      }

      await Promise.all([old, ...backends].map((chats) => chats.flush()))
      const stored = await pick(backends).messages(id)
      assert.deepEqual(comparable(stored), comparable(model.messages), `step ${step}: ${action}`)

      for (const other of tabs) await eventually(() => other.lastMessage?.id === stored.at(-1)?.id && agrees(other))
      const last = 1 + random(12)
      assert.deepEqual(await new UrsulaChats(server.url, { prefix }).messages(id, { last }), JSON.parse(JSON.stringify(stored.slice(-last))))
    }

    for (const tab of tabs) {
      while (await tab.ursula.loadEarlier(id));
      assert.deepEqual([comparable(tab.messages), tab.errors], [comparable(model.messages), []])
    }

    // Each step has its own word, so a search shows which texts are current.
    await backends[0]!.save(id)
    const found = (await backends[0]!.search("step", { limit: 10_000 })).filter(({ chat }) => chat === id)
    const current = (await backends[0]!.messages(id)).filter((message) => lines([message])[0]!.includes("step"))
    assert.deepEqual(found.map(({ messageId }) => messageId).toSorted(), current.map((message) => message.id).toSorted())
  })
}
