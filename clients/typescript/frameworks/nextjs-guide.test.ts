// The guide to Next.js works as it is written: built, started, and in a real browser.
import assert from "node:assert/strict"
import { copyFileSync, mkdirSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { test } from "node:test"

import { ursula } from "ursula-client"
import { attributes } from "ursula-client/find"

import { Browser, CHROMIUM } from "../tests/lib/browser.js"
import type { Page } from "../tests/lib/browser.js"
import { extract } from "../tests/lib/guides.js"
import { TEXT, ask, gatedModel } from "./ai-sdk-page.js"
import { Guide, Relay, Server, eventually, freePort, target, temporaryFolder } from "./harness.js"
import type { Owner } from "./harness.js"

const NEXT = join(target, "../node_modules/next/dist/bin/next")
const ENV = { NEXT_TELEMETRY_DISABLED: "1" }

/** What the test adds to the application. */
const FILES = {
  // The `tsconfig.json` of the tests would lead to the sources instead of the installed package.
  "jsconfig.json": "{}",
  "next.config.mjs": `export default {
    turbopack: { root: ${JSON.stringify(join(target, "../.."))} },
    experimental: { turbopackMinify: false, turbopackSourceMaps: false, turbopackFileSystemCacheForBuild: false },
  }`,
  "app/count/page.jsx": `import { client } from "../client"
    const stream = client.stream("count")
    const missing = (error) => (error.code === "stream_not_found" ? "missing" : Promise.reject(error))
    const count = () => stream.read().then(({ length }) => length, missing)
    export default async function Count() {
      const before = await count()
      await stream.append(1)
      return <p>{[before, await count()].join(" then ")}</p>
    }`,
  "app/api/conflict/route.js": `import { ConflictError, ursula } from "ursula-client"
    import { client } from "../../client"
    export async function POST() {
      const error = await client.stream("count").append(1, { ifMatch: "start" }).catch((error) => error)
      const isOfThisCopy = client.constructor === ursula("http://127.0.0.1").constructor
      return Response.json({ isOfThisCopy, isConflict: error instanceof ConflictError })
    }`,
}

test("nextjs: the guide in a browser", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, async (t) => {
  const server = await Server.start(t)
  const requests: string[] = []
  const relay = await Relay.start(t, server, { refuses: (path) => requests.push(path) === 0 })
  const guide = new Guide("nextjs", {
    "http://127.0.0.1:4437": relay.url,
    "await sleep(500)": `for await (const _ of client.stream("gate/report").follow());`,
    // Before its first effect, the form of the server's HTML takes no question.
    "useEffect(() => transport": "useEffect(() => (globalThis.isHydrated = true) && transport",
  })

  const model = join(extract("ai-sdk", gatedModel(server.url), temporaryFolder(t)), "model.mjs")
  copyFileSync(model, join(guide.folder, "model.mjs"))
  for (const [name, code] of Object.entries(FILES)) {
    mkdirSync(dirname(join(guide.folder, name)), { recursive: true })
    writeFileSync(join(guide.folder, name), code)
  }

  const [build = [], start = []] = Array.from(guide.text.matchAll(/^npx next (.*)$/gm), ([, words = ""]) => words.split(" "))
  await guide.start(t, NEXT, build, ENV).endsWith(0)
  assert.deepEqual(requests, [], "the build asks no server")

  const port = await freePort()
  const app = guide.start(t, NEXT, [...start, "--port", String(port)], ENV)
  const browser = await Browser.start(t)
  await app.reached("Ready")

  const url = `http://127.0.0.1:${port}`
  const client = ursula(server.url)
  const release = (gate: number | string) => client.stream(`gate/${gate}`).create({ closed: true })
  const isDone = async () => (await attributes(client.stream("chats/first"))).attributes["status"] === "done"
  const shows = (page: Page, text: string) => page.until(`${TEXT} === ${JSON.stringify(text)}`)
  const [whole = "", list = ""] = guide.outputs
  const partial = whole.replace(" order.", "")

  /** Opens a page, which ends with its test. */
  const open = async (t: Owner, path: string) => {
    const page = await browser.open(url + path)
    t.after(() => page["page"].close())
    return page
  }

  await t.test("each read of a page gets current data, also the second one of a request", async () => {
    const count = async () => /<p>(.*?)<\/p>/.exec(await (await fetch(`${url}/count`)).text())?.[1]
    assert.deepEqual([await count(), await count()], ["missing then 1", "1 then 2"])
  })

  await t.test("a route handler uses the client of the page, which has another copy of the library", async () => {
    const response = await fetch(`${url}/api/conflict`, { method: "POST" })
    assert.deepEqual(await response.json(), { isOfThisCopy: false, isConflict: true })
  })

  await t.test("an answer continues after a reload", async (t) => {
    const page = await open(t, "/chats/first")
    await page.until("globalThis.isHydrated")
    await ask(page, "Why?")
    await shows(page, partial)

    await page.evaluate("globalThis.isOld = true")
    await page.reload()
    await page.until("!globalThis.isOld")
    await shows(page, partial)

    await release(1)
    await shows(page, whole)
  })

  await t.test("an answer is completed after its page has closed", async (t) => {
    const page = await open(t, "/chats/first")
    await shows(page, whole)
    await ask(page, "Why?")
    await shows(page, whole + partial)
    await page["page"].close()
    await eventually(async () => !(await isDone()))
    await shows(await open(t, "/"), list.replace("done", "running"))

    await release(2)
    await eventually(isDone)
    await shows(await open(t, "/"), list)
    await shows(await open(t, "/chats/first"), whole + whole)
  })

  await t.test("with `after`, the process outlasts its responses until their work is stored", async (t) => {
    const page = await open(t, "/chats/first")
    await shows(page, whole + whole)
    await ask(page, "Why?")
    await shows(page, whole + whole + partial)
    const { name } = await (await fetch(`${url}/api/report`, { method: "POST" })).json()

    app.kill("SIGTERM")
    await eventually(() => fetch(url).then(() => false, () => true), "the end of the listener")
    await release("report")
    const report = await Array.fromAsync(client.stream(name).follow(), ({ data }) => data)
    assert.deepEqual(report, [{ step: 1 }, { step: 2 }, { step: 3 }])

    await release(3)
    await shows(page, whole + whole + whole)
    await app.ended
    assert.deepEqual([await isDone(), app.stderr], [true, ""])
  })
})
