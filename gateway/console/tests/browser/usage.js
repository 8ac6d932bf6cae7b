// What a bucket uses, above its table of streams.

import assert from "node:assert/strict"
import { test } from "node:test"

import { overflow, violations } from "../lib/browser.js"
import { Key, eventually } from "../lib/server.js"

const TEXT = { "Content-Type": "text/plain" }
const USAGE = /\?usage=true/
const usageIn = (page) => page.getByRole("region", { name: "Usage of the bucket" })

export function usageTests(stage) {
  test("usage: a bucket shows its streams and bytes beside their quotas, and its traffic", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, { viewport: { width: 390, height: 800 } })
    await dev.send("PUT", "../shop", undefined, { "Bucket-Max-Streams": "2", "Bucket-Max-Bytes": "2048" })
    await dev.send("PUT", "../shop/first", "x".repeat(1900), TEXT)
    await dev.send("PUT", "plain", "abc", TEXT)

    await tab.go()
    await tab.sees(/^Streams in the bucket: 1\s+Stored: 3 B\s+Traffic/, usageIn(page))

    await page.getByLabel("Bucket", { exact: true }).selectOption("shop")
    await tab.sees(/^Streams in the bucket: 1 of 2\s+Stored: 1.9 KiB of 2.0 KiB\s+nearly full/, usageIn(page))

    await dev.send("PUT", "../shop/second", undefined, TEXT)
    await tab.sees(/2 of 2\s+full[^]*Traffic: [1-9]\d* requests?, 1.9 KiB received, .*B sent since \d{4}-/, usageIn(page))
    await eventually(async () => assert.deepEqual(await violations(page), []))
    assert.ok((await overflow(page)) <= 0)
  })

  test("usage: a token for a prefix gets no figures and no error, and the page stops asking", async (t) => {
    const { owner, start } = stage(t)
    const key = new Key(owner)
    const { dev, tab, page } = await start({ flags: key.flags })
    dev.token = key.token("--allow", "read,append,create")
    await dev.create("mine/notes")
    await page.clock.install()

    await tab.go()
    await tab.useToken(dev.token)
    await tab.sees("Streams in the bucket: 1", usageIn(page))

    const refused = page.waitForResponse((response) => USAGE.test(response.url()) && response.status() === 403)
    await tab.button("Change the token").click()
    await tab.useToken(key.token("--allow", "read", "--prefix", "mine/"))
    await refused
    await tab.link("mine/notes").waitFor()
    await usageIn(page).waitFor({ state: "hidden" })

    const urls = []
    page.on("request", (request) => urls.push(request.url()))
    await dev.create("mine/more")
    await page.clock.fastForward(60_000)
    await tab.link("mine/more").waitFor()

    assert.deepEqual(urls.filter((url) => USAGE.test(url)), [])
    assert.equal(await usageIn(page).or(page.getByRole("alert")).count(), 0)
  })

  test("usage: the figures go while the server fails to tell them, and the table stays", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await dev.create("notes")
    await page.clock.install()
    await tab.go()
    await tab.sees("Streams in the bucket: 1", usageIn(page))

    await page.route(USAGE, (route) => route.fulfill({ status: 503, json: { error: { message: "a group has no leader" } } }))
    await page.clock.fastForward(5000)

    await tab.sees(/^The usage is unknown. A group has no leader.$/, usageIn(page))
    await tab.link("notes").waitFor()
  })
}
