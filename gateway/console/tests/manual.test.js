// Runs the scripts for web pages that the manual shows.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { describe, test } from "node:test"

import { CHROMIUM, launch } from "./lib/browser.js"
import { Dev, Key, LEEWAY_S, Owner, Relay, eventually, expiring } from "./lib/server.js"

/**
 * Runs the `js` block of a document in a page of the server, behind a proxy. Returns a function that waits for its next calls of the
 * page's functions, and one that restarts the server so slowly that the page gets a 502.
 */
async function runScript(owner, dev, document, fetchToken) {
  let isRefusing = false
  const { url } = await Relay.start(owner, dev, { downStatus: 502, refuses: () => isRefusing })
  const page = await (await launch(owner)).newPage()
  const [calls, expected] = [[], []]
  for (const name of ["show", "showError", "remove"]) await page.exposeFunction(name, (...values) => calls.push([name, ...values]))
  if (fetchToken) await page.exposeFunction("fetchToken", fetchToken)
  await page.route(`${url}/page`, (route) => route.fulfill({ contentType: "text/html", body: "<!doctype html>" }))
  await page.goto(`${url}/page`)
  const [, script] = /^```js\n([^]*?)^```$/m.exec(readFileSync(new URL(`../../../docs/${document}`, import.meta.url), "utf8"))
  const connected = page.waitForResponse(/live=sse/)
  await page.addScriptTag({ content: script.replace("https://streams.example.com", url) })
  await connected

  const restart = async (meanwhile) => {
    const refused = page.waitForResponse((response) => response.status() === 502)
    isRefusing = true
    await dev.restart()
    await refused
    await meanwhile()
    isRefusing = false
  }
  return { calls: (call) => (expected.push(call), eventually(() => assert.deepEqual(calls, expected))), restart }
}

describe("scripts of the manual", { skip: !CHROMIUM && "there is no Chromium on PATH" }, () => {
  test("a reader of one stream continues after a 502, and says why the stream has ended", async (t) => {
    const owner = Owner.of(t)
    const dev = await Dev.start(owner, { kind: "durable" })
    await dev.create("run", [1])
    const { calls, restart } = await runScript(owner, dev, "guides/reading.md")
    await calls(["show", [1]])
    await restart(() => dev.append("run", [2]))
    await calls(["show", [2]])
    await restart(() => dev.delete("run"))
    await calls(["show", "the stream does not exist: create it with PUT"])
  })

  test("a reader of many streams shows each event once, also after a 502 and if a name is used again", async (t) => {
    const owner = Owner.of(t)
    const dev = await Dev.start(owner, { kind: "durable" })
    await dev.create("agent/a")
    const { calls, restart } = await runScript(owner, dev, "reference/live.md")
    await dev.append("agent/a", [1])
    await calls(["show", "agent/a", 1])
    await dev.delete("agent/a")
    await calls(["remove", "agent/a"])
    await dev.create("agent/a", [2])
    await calls(["show", "agent/a", 2])
    await restart(() => dev.create("agent/b", [3]))
    await calls(["show", "agent/b", 3])
  })

  test("a reader asks for its token again after a failure", async (t) => {
    const owner = Owner.of(t)
    const dev = await Dev.start(owner)
    await dev.create("orders", [1])
    let attempts = 0
    const fetchToken = () => (attempts++ === 0 ? Promise.reject("away") : "token")
    const { calls } = await runScript(owner, dev, "reference/security.md", fetchToken)
    await Promise.all([calls(["showError", "away"]), calls(["show", "[1]"])])
  })

  test("a reader continues with a new token when its first one expires", async (t) => {
    const owner = Owner.of(t)
    const key = new Key(owner)
    const dev = await Dev.start(owner, { flags: key.flags })
    dev.token = key.token("--allow", "create,append,read")
    await dev.create("orders", [1])
    let tokens = 0
    const fetchToken = () => (tokens++ === 0 ? expiring(key, dev.token, Math.ceil(Date.now() / 1000) - LEEWAY_S + 3) : dev.token)
    const { calls } = await runScript(owner, dev, "reference/security.md", fetchToken)
    await calls(["show", "[1]"])
    await eventually(() => assert.equal(tokens, 2))
    await dev.append("orders", [2])
    await calls(["show", "[2]"])
  })
})
