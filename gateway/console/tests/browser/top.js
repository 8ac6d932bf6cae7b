// The screen with the busiest buckets, streams and subjects, and with slow requests.

import assert from "node:assert/strict"
import { once } from "node:events"
import { request } from "node:http"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"

import { overflow, violations } from "../lib/browser.js"
import { Key, encode, eventually } from "../lib/server.js"

const TEXT = { "Content-Type": "text/plain" }
const SLOW_MS = 300
const STREAM = `runs/"><img src=x onerror=alert(1)>\u202egnp?a=%41#${"long".repeat(30)}`
const SUBJECT = "<b onclick='alert(1)'>\u2067ada</b>"
const REQUEST_ID = '"><i>id</i>'

const escaped = (name) => name.replace("\u202e", "\\u202e").replace("\u2067", "\\u2067")
const region = (page, name) => page.getByRole("region", { name, exact: true })

/** Appends with a pause within the body, which the server times from its `100 Continue` on. */
async function appendSlowly(dev, path, token) {
  const headers = { ...TEXT, Authorization: `Bearer ${token}`, Expect: "100-continue", "X-Request-Id": REQUEST_ID }
  const upload = request(`${dev.url}/${path}`, { method: "POST", headers, agent: false })
  await once(upload, "continue")

  await sleep(2 * SLOW_MS)
  const [response] = await once(upload.end("late"), "response")
  assert.equal(response.resume().statusCode, 204)
}

/** Opens an event stream, which is in each report of the gateway until the test ends. */
async function follow(owner, dev, path, token) {
  const reader = request(`${dev.url}/${path}?offset=now&live=sse`, { headers: { Authorization: `Bearer ${token}` }, agent: false })
  owner.after(() => reader.destroy())

  const [response] = await once(reader.end(), "response")
  assert.equal(response.resume().statusCode, 200)
}

export function topTests(stage) {
  test("top: the busiest and the slow have their names as text, and a tenant sees only its own", async (t) => {
    const { owner, start } = stage(t)
    const key = new Key(owner)
    const server = { flags: key.flags, env: { URSULA_GATEWAY_SLOW_REQUEST_MS: String(SLOW_MS) } }
    const { dev, tab, page } = await start(server, { viewport: { width: 390, height: 800 } })
    const user = key.token("--bucket", "shop", "--allow", "read,append", "--subject", SUBJECT)
    const path = `shop/${encode(STREAM)}`
    const switchTo = async (token) => {
      await tab.button("Change the token").click()
      await tab.useToken(token)
    }

    dev.token = key.token("--bucket", "*", "--allow", "manage,create,append,read")
    await dev.send("PUT", "../shop")
    await dev.send("PUT", `../${path}`, undefined, TEXT)
    await dev.send("PUT", "secret", undefined, TEXT)
    await follow(owner, dev, path, user)
    await follow(owner, dev, "default/secret", dev.token)
    await appendSlowly(dev, path, user)

    await tab.go("/top")
    await tab.useToken(dev.token)
    await tab.sees(/Live readers\s+2/, region(page, "Total"))
    await tab.sees(/shop\s+[\d.]+\/s\s+\d.*B\/s\s+\d.*B\/s\s+1$/m, region(page, "Buckets"))
    await tab.sees(escaped(STREAM), region(page, "Streams"))
    await tab.sees(escaped(SUBJECT), region(page, "Subjects"))

    const slow = region(page, "Slow requests").getByRole("row").filter({ hasText: REQUEST_ID })
    await tab.sees(escaped(STREAM), slow)
    await tab.sees(/client's upload \d[^]*append[^]*204\s+4 B\s+\d{4}-/, slow)
    assert.equal(await page.locator("main :is(img, b, i)").count(), 0)
    assert.doesNotMatch(await page.locator("main").innerHTML(), /\p{Bidi_Control}/u)

    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme })
      await eventually(async () => assert.deepEqual(await violations(page), []))
    }
    assert.ok((await overflow(page)) <= 0)

    await tab.link("This bucket").click()
    await tab.sees(/Live readers\s+1/, region(page, "Total"))
    await tab.sees("secret", region(page, "Streams"))

    await switchTo(key.token("--bucket", "shop", "--allow", "manage,read"))
    await tab.sees("This token cannot see the traffic")
    await tab.link("All buckets").click()
    await tab.sees(/Live readers\s+1/, region(page, "Total"))
    assert.doesNotMatch(await page.locator("main").innerText(), /secret|default/)

    await region(page, "Streams").getByRole("link", { name: escaped(STREAM) }).click()
    await tab.sees("late", tab.rows)
    await page.goBack()
    await region(page, "Buckets").getByRole("link", { name: "shop" }).click()
    await page.waitForURL(/#\/shop$/)
  })

  test("top: the figures are marked as old while the server is silent or the tab is in the background", async (t) => {
    const { tab, page } = await stage(t).start()
    const setHidden = (value) => {
      Object.defineProperty(document, "hidden", { value, configurable: true })
      document.dispatchEvent(new Event("visibilitychange"))
    }
    const expires = () =>
      eventually(async () => {
        await page.clock.fastForward(5000)
        assert.equal(await page.locator("main.old").count(), 1)
      })

    await page.clock.install()
    await tab.go("/top")
    await tab.sees(/No traffic in the last report[^]*No request was slow/)

    const silence = Promise.withResolvers()
    await page.route(/v1\/top/, (route) => silence.promise.then(() => route.fallback()))
    await expires()
    silence.resolve()
    await page.locator("main:not(.old)").waitFor()

    await page.evaluate(setHidden, true)
    await expires()
    await page.evaluate(setHidden, false)
    await page.locator("main:not(.old)").waitFor()
  })

  test("top: a slow request names its long phases, the longest first, also without a stream or a status", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    const top = JSON.parse((await dev.send("GET", "../v1/top")).text)
    const times = { time: "2030-01-31T12:00:00Z", took_ms: 5000, phases_ms: { gateway: 100, nodes: 1400, store: 3500 } }
    top.slow = [{ ...times, bucket: "shop", operation: "read", received_bytes: 0, sent_bytes: 2048 }]
    await page.route(/v1\/top/, (route) => route.fulfill({ json: top }))

    await tab.go("/top")

    await tab.sees(/shop\s+5.0 s\s+object store 3.5 s\s+storage nodes 1.4 s\s+read\s+client left\s+2.0 KiB/, region(page, "Slow requests"))
  })
}
