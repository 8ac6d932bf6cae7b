// Real programs and pages sleep while their connections die silently. `waking.test.ts` has the times.
import assert from "node:assert/strict"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"
import { fileURLToPath } from "node:url"

import * as Y from "yjs"

import { ursula } from "ursula-client"
import { attributes, search, updateAttributes } from "ursula-client/find"
import { YjsProvider } from "ursula-client/yjs"

import { Browser, CHROMIUM, serve } from "./lib/browser.js"
import type { Page } from "./lib/browser.js"
import { Clock } from "./lib/clock.js"
import { bundle } from "./lib/guides.js"
import { PATIENCE_MS, Process, Relay, Server, eventually, freshName, suiteOwner, temporaryFolder } from "./lib/processes.js"

const WOKE = "from before a sleep"
/** Longer than the library needs to call it sleep, and than the patience of the writers here. */
const FROZEN_MS = 7000

suite("sleep", { timeout: 3 * PATIENCE_MS }, () => {
  const owner = suiteOwner()
  let server: Server
  before(async () => (server = await Server.start(owner)))

  const stored = async (name: string) => (await ursula(server.url).stream(name).read()).map(({ data }) => data)

  for (const [transport, options] of Object.entries({ "node:http": {}, fetch: { fetch } })) {
    test(`after a thaw, no operation waits on a dead idle connection: ${transport}`, async (t) => {
      // The timeouts of requests never fire, so they cannot help.
      const clock = new Clock(t, 20_000)
      const relay = await Relay.start(t, server)
      const client = ursula(relay.url, { ...options, bucket: freshName().replace("/", "-") })
      await client.createBucket({ keepDeletedSeconds: 3600 })
      const run = client.stream("run")
      await run.append("needle")

      const operations = [
        () => updateAttributes(run, { a: 1 }),
        () => run.fork("fork"),
        () => client.stream("fork").delete(),
        () => client.undelete("fork"),
        async () => assert.equal((await search(client, { contains: "needle", prefix: "run" })).length, 1),
        () => run.append("more"),
      ]
      for (const operation of operations) {
        await Promise.all(Array.from({ length: 6 }, () => attributes(run)))
        relay.silence()
        clock.suspend(600_000)
        await operation()
      }
      assert.deepEqual(await client.list(), ["fork", "run"])
    })
  }

  test("a stopped process continues to read and to write, and then ends by itself", async (t) => {
    let isDown = false
    const relay = await Relay.start(t, server, { refuses: (path) => isDown && !path.includes("live=sse") })
    const [chat, output] = [ursula(server.url).stream(freshName()), freshName()]
    await chat.append("question")

    const code = `
      import { ursula } from "ursula-client"
      const u = ursula("${relay.url}", { onRetry: ({ message }) => console.log("retry", message) })
      const writer = u.stream("${output}").writer({ patienceMs: ${FROZEN_MS - 1000} })
      for await (const { data } of u.stream("${chat.name}").follow()) writer.append(data).then(() => console.log("stored", data))
      await writer.finish()`
    const cwd = fileURLToPath(new URL("..", import.meta.url))
    const phone = new Process(t, process.execPath, ["--input-type=module", "-e", code], { cwd })
    await phone.reached("stored question")

    isDown = true
    const retries = () => phone.stdout.split("retry").length
    const before = retries()
    await chat.append("offline")
    await eventually(() => retries() > before + 1)
    phone.kill("SIGSTOP")
    relay.silence()
    await chat.append("answer")
    await sleep(FROZEN_MS)

    phone.kill("SIGCONT")
    await phone.reached(WOKE)
    isDown = false
    await phone.reached("stored answer")
    await chat.close()
    await phone.endsWith(0)
    assert.deepEqual(await stored(output), ["question", "offline", "answer"])
  })

  test("a document exchanges its edits after a sleep", async (t) => {
    // Neither timeouts nor missing heartbeats end a connection.
    const clock = new Clock(t, 1400)
    const relay = await Relay.start(t, server)
    const name = freshName()
    const [phone, desk] = [relay, server].map(({ url }) => new YjsProvider(ursula(url), name, new Y.Doc())) as [YjsProvider, YjsProvider]
    await Promise.all([phone.loaded, desk.loaded])
    desk.doc.getText().insert(0, "a")
    await eventually(() => phone.doc.getText().length === 1)

    relay.silence()
    phone.doc.getText().insert(1, "b")
    desk.doc.getText().insert(0, "c")
    await desk.flush()
    clock.suspend(600_000)

    await phone.flush()
    await eventually(() => [phone, desk].every(({ doc }) => doc.getText().toString() === "cab"))
    await Promise.all([phone.destroy(), desk.destroy()])
  })

  /** A page that follows a stream. Its timers for missing heartbeats never fire. */
  async function open(t: TestContext, url: string, name: string): Promise<Page> {
    const folder = temporaryFolder(t)
    writeFileSync(join(folder, "ursula.js"), bundle(fileURLToPath(new URL("../dist/index.js", import.meta.url))))
    writeFileSync(
      join(folder, "page.html"),
      `<script type="module">
        import { ursula } from "./ursula.js"
        const start = setTimeout
        Object.assign(window, { seen: [], setTimeout: (callback, ms) => (ms >= 1400 ? 0 : start(callback, ms)) })
        window.run = ursula("${url}").stream("${name}")
        for await (const { data } of run.follow()) seen.push(data)
      </script>`,
    )

    const page = await (await Browser.start(t)).open(`${await serve(t, folder)}/page.html`)
    await page.until("seen.length === 1")
    return page
  }

  const setHidden = (page: Page, hidden: boolean) =>
    page.evaluate(`Object.defineProperty(document, "hidden", { value: ${hidden}, configurable: true }).dispatchEvent(new Event("visibilitychange"))`)

  /** What happens to a page, before and after the death of its connections. Without a screen and a network, the browser sends no such events. */
  const ABSENCES: Record<string, [(page: Page) => Promise<unknown>, (page: Page) => Promise<unknown>]> = {
    "is online again": [
      (page) => page.evaluate(`dispatchEvent(new Event("offline"))`),
      (page) => page.evaluate(`dispatchEvent(new Event("online"))`),
    ],
    "is visible again": [
      (page) => setHidden(page, true),
      (page) => sleep(FROZEN_MS).then(() => setHidden(page, false)),
    ],
    "runs again": [
      (page) => page.command("Debugger.enable").then(() => page.command("Debugger.pause")),
      (page) => sleep(FROZEN_MS).then(() => page.command("Debugger.disable")),
    ],
    "is resumed": [
      (page) => page.evaluate(`document.dispatchEvent(new Event("freeze"))`),
      (page) => page.evaluate(`document.dispatchEvent(new Event("resume"))`),
    ],
  }

  for (const [name, [leave, comeBack]] of Object.entries(ABSENCES)) {
    test(`a page that ${name} catches up, and writes`, { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, async (t) => {
      const relay = await Relay.start(t, server)
      const chat = ursula(server.url).stream(freshName())
      await chat.append("question")
      const page = await open(t, relay.url, chat.name)
      await page.evaluate("Promise.all([run.info(), run.timers(), run.snapshots()]).then(() => {})")

      await leave(page)
      relay.silence()
      await chat.append("answer")
      await comeBack(page)

      await page.until("seen.length === 2")
      await page.evaluate(`run.append("thanks")`)
      await page.until("seen.length === 3")
      assert.deepEqual(await page.evaluate("seen"), ["question", "answer", "thanks"])
    })
  }
})
