// Random actions of three tabs on two backends, over a faulty network and with sleeps, against a list of lines.
import assert from "node:assert/strict"
import { test } from "node:test"

import { Backend, Tab, lines, shows } from "./ai-sdk-world.js"
import { Sleeper, otherUrsula } from "./faults.js"
import { Proxy, Server, TRANSIENT, eventually, generator, seedsOf } from "./harness.js"

const STEPS = 20

for (const seed of seedsOf(2)) {
  test(`ai-sdk: tabs and backends agree with the model, seed ${seed}`, async (t) => {
    const random = generator(seed)
    const pick = <T>(items: T[]) => items[random(items.length)]!
    const server = await Server.start(t)
    const proxy = await Proxy.start(t, server.url)
    const sleeper = await Sleeper.start(t, proxy.url)
    const backends = [await Backend.start(t, sleeper.url), await Backend.start(t, otherUrsula(sleeper.url))]
    const open = () => new Tab(t, pick([sleeper.url, otherUrsula(sleeper.url)]), { api: pick(backends).api }, { id: "chat" })
    const tabs = [open(), open(), open()]
    let model: string[] = []
    let isRunning = false
    let calls = 0
    const made = () => backends.flatMap((backend) => backend.calls)

    /** The model after a question that follows `kept` lines. */
    const asked = (kept: number, text: string) => {
      isRunning = text.startsWith("hold")
      calls += 1
      model = [...model.slice(0, kept), text, isRunning ? `re: ${text}` : `re: ${text} (${kept + 1})`]
    }

    for (let step = 0; step < STEPS; step++) {
      await proxy.fail({ ...pick(TRANSIENT), method: pick(["POST", "POST", "GET", "PATCH"]), skip: random(3) })
      if (random(5) === 0) sleeper.sleepsAfter = 1 + random(12)
      const n = random(tabs.length)
      const tab = tabs[n]!
      const text = `${pick(["hold", "ask"])} ${step}`
      const earlier = 2 * random(model.length / 2)
      const action = model.length === 0 ? "ask" : pick(["ask", "ask", "ask", "edit", "regenerate", "stop", "finish", "reload", "clear"])
      const last = tab.lastMessage?.id
      if (action === "ask") {
        void tab.sendMessage({ text })
        asked(model.length, text)
      } else if (action === "edit") {
        void tab.sendMessage({ text, messageId: tab.messages[earlier]!.id })
        asked(earlier, text)
      } else if (action === "regenerate") {
        void tab.regenerate({ messageId: tab.messages[earlier + 1]!.id })
        asked(earlier, model[earlier]!)
        await eventually(() => tabs.every((tab) => tab.lastMessage?.id !== last))
      } else if (action === "stop") {
        await tab.stop()
        isRunning = false
      } else if (action === "finish") {
        if (isRunning) model = model.with(model.length - 1, `${model.at(-1)} (${model.length - 1})`)
        isRunning = false
        for (const backend of backends) backend.release()
      } else if (action === "reload") {
        tab.leave()
        tabs[n] = open()
      } else {
        await tab.ursula.clear("chat")
        ;[model, isRunning] = [[], false]
      }
      await shows(tabs, model, isRunning ? "streaming" : "ready")
      assert.deepEqual(lines(await pick(backends).chats.messages("chat")), model, `step ${step}: ${action}`)
      assert.equal(made().length, calls)
    }

    // Questions at the same moment have no known order, but each is stored once.
    await Promise.all(tabs.map((tab, n) => tab.sendMessage({ text: `race ${n}` })))
    for (const backend of backends) await backend.chats.flush()
    const stored = lines(await backends[0]!.chats.messages("chat"))
    await shows(tabs, stored)
    assert.deepEqual(stored.slice(0, model.length), model)
    assert.deepEqual(stored.filter((line) => line.startsWith("race")).toSorted(), ["race 0", "race 1", "race 2"])
    assert.match(stored.at(-1)!, new RegExp(`^re: ${stored.at(-2)} \\(\\d+\\)$`))
    assert.deepEqual([...backends, ...tabs].flatMap(({ errors }) => errors), [])
  })
}
