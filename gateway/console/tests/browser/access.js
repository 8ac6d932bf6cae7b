// Ways to reach the console: with tokens, below a path of a proxy, and with TLS.

import assert from "node:assert/strict"
import { test } from "node:test"

import { ORDER, writeSamples } from "../lib/samples.js"
import { Dev, Key, LEEWAY_S, Relay, expiring, numbered } from "../lib/server.js"

export function accessTests(stage) {
  async function withTokens(t) {
    const { owner, start } = stage(t)
    const key = new Key(owner)
    const scene = await start({ flags: key.flags })
    scene.dev.token = key.token("--allow", "read,append,create")
    return { ...scene, key }
  }

  test("a token shows what it permits, and is kept only in memory", async (t) => {
    const { dev, tab, page, key } = await withTokens(t)
    await dev.create("mine/notes", [{ text: "findable and mine" }])
    await dev.create("theirs/diary", [{ text: "findable but private" }])
    const token = key.token("--allow", "read", "--prefix", "mine/")
    const urls = []
    page.on("request", (request) => urls.push(request.url()))
    const hidesOthers = async () => assert.doesNotMatch(await page.locator("body").innerHTML(), /theirs|private/)

    await tab.enter()
    await tab.sees("This server needs a token")
    await tab.useToken("wrong")
    await tab.sees("The token was refused")
    await tab.useToken(token)
    await tab.link("mine/notes").waitFor()
    await hidesOthers()
    await tab.go("?contains=findable")
    await tab.sees("The last matches of 1 stream,")
    await hidesOthers()

    await tab.open("mine/notes")
    await tab.sees("findable and mine", tab.details)
    assert.equal(await tab.button("Fork here").or(tab.button("Delete the stream")).count(), 0)
    await tab.button("Copy as curl").click()
    await tab.sees("Bearer $URSULA_TOKEN", tab.dialog)
    const kept = await page.evaluate(() =>
      JSON.stringify([localStorage, sessionStorage, document.cookie, location.href, document.body.innerHTML]),
    )
    assert.ok(![kept, ...urls].some((text) => text.includes(token)))

    await tab.open("theirs/diary")
    await page.locator("main [role=alert], .absent .empty").waitFor()
    assert.doesNotMatch(await page.locator("body").innerHTML(), /private/)
    await tab.go("/cluster")
    await tab.sees("This token cannot see the cluster")
    await page.reload()
    await tab.sees("This server needs a token")
  })

  test("a token expires while a stream is open, and a new one goes on there", async (t) => {
    const { dev, tab, page, key } = await withTokens(t)
    await dev.create("watched", numbered(0, 3))
    await tab.open("watched")
    await tab.sees("This server needs a token")
    // On a slow machine a token can expire before the page has used it. The next one then lasts longer.
    for (let seconds = 3; (await tab.rows.count()) === 0; seconds *= 2) {
      assert.ok(seconds < 200, "the stream never appeared")
      await tab.useToken(expiring(key, dev.token, Math.ceil(Date.now() / 1000) - LEEWAY_S + seconds))
      await tab.sees(/The token was refused: .*expire/)
    }
    await dev.append("watched", numbered(3, 2))
    await tab.useToken(dev.token)
    await dev.append("watched", numbered(5, 1))
    await tab.hasRows(await dev.records("watched"))
    assert.equal(await page.getByText("The token was refused").count(), 0)
  })

  test("the console works below a path of a proxy", async (t) => {
    const { owner, openTab } = stage(t)
    const dev = await Dev.start(owner)
    const { url, strays } = await Relay.start(owner, dev, { prefix: "/tools/ursula" })
    const tab = await openTab(url)
    await writeSamples(dev)
    await tab.enter()
    await tab.link(ORDER).click()
    await tab.isAt((await dev.records(ORDER)).at(-1))
    await tab.isAt({ next: await dev.append(ORDER, [{ type: "noted", set: { note: "through the proxy" } }]) })
    await tab.button("State").click()
    await tab.sees("through the proxy", tab.details)
    await tab.button("Fork here").click()
    await tab.button("Create fork").click()
    await tab.sees(`ursula("${url}"`, tab.dialog)
    await tab.link("Compare both").click()
    await tab.sees("The events are the same")
    await tab.link("Cluster").click()
    await tab.sees("Group 0")
    assert.deepEqual(strays, [])
  })

  test("the console works with TLS", async (t) => {
    const { start } = stage(t)
    // The authority is made for this test, so the browser cannot know it.
    const { dev, tab } = await start({ kind: "durable", flags: ["--tls"] }, { ignoreHTTPSErrors: true })
    assert.match(dev.url, /^https:/)
    await tab.enter()
    await tab.button("Write sample streams").click()
    await tab.sees("has not arrived in Vienna")
    await tab.open(ORDER, { tab: "state" })
    await tab.sees("undeliverable", tab.details)
  })
}
