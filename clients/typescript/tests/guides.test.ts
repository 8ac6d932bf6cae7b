// The guides work as they are written, in a real browser. With `GUIDES=fresh`, they begin in an empty folder, and use a cluster.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"

import { Browser, CHROMIUM } from "./lib/browser.js"
import type { Page } from "./lib/browser.js"
import * as guides from "./lib/guides.js"
import { Server, clientOf, eventually, freePort, freshName, suiteOwner } from "./lib/processes.js"

const options = { skip: CHROMIUM ? false : "there is no Chromium on PATH" }

suite("guides", () => {
  const owner = suiteOwner()
  let server: Server

  before(async () => {
    guides.install()
    server = await (guides.isFresh ? Server.cluster(owner) : Server.durable(owner))
  })

  const addresses = () => ({ "http://127.0.0.1:4437": server.url })

  test("agent-log: the agent writes its log and ends", async (t) => {
    const run = freshName()
    const log = clientOf(server).stream<{ text?: string; end?: string }>(`agent/${run}`)
    const place = guides.extract("agent-log", { ...addresses(), "sleep(500": "sleep(1" })
    const agent = guides.start(t, place, "agent.mjs", run)
    await agent.endsWith(0)
    const lines = (await log.read()).map(({ data }) => data.text ?? data.end)
    assert.deepEqual([lines.length, lines[0], lines[100], lines[101]], [102, "I begin", "step 100 is done", "done"])
    const again = guides.start(t, place, "agent.mjs", run)
    await again.endsWith(0)
    assert.equal((await log.read()).length, 204)
  })

  test("agent-log: an agent that throws stores its last steps, and the next run continues", async (t) => {
    const run = freshName()
    const work = "await sleep(500, undefined, { signal: stop.signal })"
    const log = clientOf(server).stream<object>(`agent/${run}`)
    const place = guides.extract("agent-log", { ...addresses(), [work]: `if (step === 2) throw new Error("boom")` })
    const messages = [{ text: "I begin" }, { text: "step 1 is done" }, { end: "failed: Error: boom" }]
    assert.equal(await guides.start(t, place, "agent.mjs", run).ended, 1)
    await log.append({ stop: true })
    const again = guides.start(t, guides.extract("agent-log", { ...addresses(), "sleep(500": "sleep(1" }), "agent.mjs", run)
    await again.endsWith(0)
    const stored = (await log.read()).map(({ data }) => data)
    assert.deepEqual([stored.slice(0, 3), stored.length, stored.at(-1)], [messages, 106, { end: "done" }])
  })

  test("agent-log: the page shows the log and stops the agent", options, async (t) => {
    const place = guides.extract("agent-log", addresses())
    guides.buildScript(place, "page.js")
    const browser = await Browser.start(t)
    const run = freshName()
    const page = await browser.open(`${await guides.pages(t, place)}/index.html#${run}`)
    const agent = guides.start(t, place, "agent.mjs", run)
    await page.until(`document.querySelector("ol").innerText.includes("step 1 is done")`)
    await page.evaluate(`document.querySelector("button").click()`)
    await agent.endsWith(0)
    await page.until(`document.querySelector("button").disabled`)
    const text: string = await page.evaluate(`document.querySelector("ol").innerText`)
    assert.match(text, /I begin\n[^]*step 1 is done\n[^]*stop!\n[^]*stopped$/)
  })

  /** Starts the backend of the guide for AI SDK 6, and a browser. `open` opens a page of one chat. */
  const startChat = async (t: TestContext, changes: Record<string, string> = {}) => {
    const port = await freePort()
    const place = guides.extract("ai-sdk-6", {
      ...addresses(),
      "http://127.0.0.1:3000": `http://127.0.0.1:${port}`,
      "listen(3000,": `listen(${port},`,
      "chunkDelayInMs: 100": "chunkDelayInMs: 20",
      ...changes,
    })
    guides.build("ai-sdk-6", place)
    const backend = guides.start(t, place, "server.mjs")
    await eventually(
      () =>
        fetch(`http://127.0.0.1:${port}`).then(
          (response) => response.ok,
          (error) => error,
        ),
      "the backend",
    )
    const browser = await Browser.start(t)
    const id = freshName("chat").replace("/", "-")
    const url = `${await guides.pages(t, place)}/page.html#${id}`
    return { backend, chat: clientOf(server).stream(`chat/${id}`), open: () => browser.open(url) }
  }

  const ask = async (page: Page, question: string) => {
    await page.until(`document.querySelector("input")`)
    await page.evaluate(`document.querySelector("input").focus()`)
    await page.type(question)
    await page.press("Enter")
  }

  /** Changes of the guide after which the model ends its answer number `n` only at `finish(n)`. */
  function gatedModel() {
    const gate = freshName("gate")
    const hold = `new TransformStream({ async transform(chunk, out) {
      const url = "${server.url}/v1/stream/${gate}/" + (globalThis.answers ??= 0) + "?live=sse&offset=-1&missing=wait"
      if (chunk.type === "text-end") await (await fetch(url)).text().then(() => globalThis.answers++)
      out.enqueue(chunk)
    } })`
    return {
      changes: { "stream: simulateReadableStream(": `stream: ((all) => simulateReadableStream(all).pipeThrough(${hold}))(` },
      finish: (n: number) => clientOf(server).stream(`${gate}/${n}`).create({ closed: true }),
    }
  }

  test("ai-sdk-6: an answer that ends while a page loads appears", options, async (t) => {
    // The backend holds back the request for an unfinished answer until the answer has ended.
    const held = "console.log('held'); for await (const _ of answer.follow());"
    const { changes, finish } = gatedModel()
    const { backend, open } = await startChat(t, {
      ...changes,
      "  return answer && !": `${held}\n  return answer && !`,
    })
    const page = await open()
    await ask(page, "Why?")
    await page.until(`document.querySelector("main").innerText.includes("Everything")`)
    await page.reload()
    await eventually(() => backend.log === "held\n", "the request of the new page")
    await finish(0)
    await page.until(`document.querySelector("main").innerText.split("in order.").length === 4`)
  })

  test("ai-sdk-6: a second page shows questions, and answers as they arrive", options, async (t) => {
    const { changes, finish } = gatedModel()
    const { backend, chat, open } = await startChat(t, changes)
    const [a, b] = [await open(), await open()]
    const text = `document.querySelector("main").innerText`
    await b.until(`document.querySelector("input")`)
    for (const [n, asking] of [a, b].entries()) {
      await ask(asking, `Why ${n}?`)
      const answer = `${text}.split("Why ${n}?")[1]`
      for (const page of [a, b]) await page.until(`${answer}.split("in order.").length === 4`)
      assert.equal((await chat.read()).length, 2 * n + 1)
      await finish(n)
      await eventually(async () => (await chat.read()).length === 2 * n + 2, "a stored answer")
    }
    const whole = /^(user: Why \d\?\s+assistant: (Everything that is written [^.]*? in order\.\s*){3}){2}$/
    for (const page of [a, b]) assert.match(await page.evaluate(text), whole)
    assert.equal(backend.log, "")
  })

  test("ai-sdk-6: an answer continues after a reload, and stays", options, async (t) => {
    const { backend, chat, open } = await startChat(t)
    const page = await open()
    await ask(page, "Why?")
    await page.until(`document.querySelector("main").innerText.includes("Everything that is")`)
    await page.reload()
    const text = `document.querySelector("main")?.innerText`
    await page.until(`${text}?.split("in order.").length === 4`)
    const answer: string = await page.evaluate(text)
    assert.match(answer, /^user: Why\?\s+assistant: (Everything that is written [^]*? in order\. ?){3}$/)
    await eventually(async () => (await chat.read()).length === 2, "a stored answer")
    await page.reload()
    await page.until(`${text}?.includes("in order.")`)
    assert.equal(await page.evaluate(text), answer)
    assert.equal(backend.log, "")
  })
})
