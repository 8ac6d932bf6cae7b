// Erasures and deleted streams.

import assert from "node:assert/strict"
import { test } from "node:test"

import { violations } from "../lib/browser.js"
import { eventually } from "../lib/server.js"

const of = (user) => ({ "Stream-Attributes": JSON.stringify({ user }) })

export function erasureTests(stage) {
  test("erasure: the preview has the streams of a user, and their forks need a choice", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await dev.create("chats/<b>1</b>", [1], of("ada"))
    await dev.create("chats/2", [2], of("ada"))
    await dev.create("chats/3", [3], of("bob"))
    await dev.create("branch", [], { "Stream-Forked-From": "/default/chats/2" })
    const preview = tab.dialog.getByRole("listitem")

    await tab.go("?attribute=/user=ada")
    await tab.button("Erase these…").click()
    await tab.sees("2 streams:", tab.dialog)
    assert.deepEqual((await preview.allInnerTexts()).toSorted(), ["chats/2", "chats/<b>1</b>"])
    assert.deepEqual(await violations(page), [])

    await tab.dialog.getByLabel("Type the name").fill("/user=ad")
    assert.equal(await tab.button("Erase").isDisabled(), true)
    await tab.dialog.getByLabel("Type the name").fill("/user=ada")
    await tab.button("Erase").click()
    await tab.sees("Forks inherit these events", tab.dialog)

    await tab.dialog.getByLabel("Also erase their forks").check()
    await tab.sees(/2 streams:[^]*1 fork outside this selection:\s+branch/, tab.dialog)
    await tab.button("Erase").click()
    await tab.sees("The erasure is done")

    const { streams } = JSON.parse((await dev.send("GET", "../default?list")).text)
    assert.deepEqual(streams.map(({ name }) => name), ["chats/3"])
  })

  test("erasure: each fork outside a large selection is named, and a newer one needs another click", async (t) => {
    const { dev, tab } = await stage(t).start()
    for (let number = 10; number < 40; number++) await dev.create(`ada/${number}`, [1])
    await dev.create("zoe/1", [], { "Stream-Forked-From": "/default/ada/39" })

    await tab.go("?prefix=ada/")
    await tab.button("Erase these…").click()
    await tab.dialog.getByLabel("Also erase their forks").check()
    await tab.sees(/30 streams, such as:[^]*zoe\/1/, tab.dialog)

    await dev.create("zoe/2", [], { "Stream-Forked-From": "/default/ada/20" })
    await tab.dialog.getByLabel("Type the name").fill("ada/")
    await tab.button("Erase").click()
    await tab.sees("Nothing was erased, because the selection now also has zoe/2", tab.dialog)
    assert.equal((await dev.records("zoe/2")).length, 1)

    await tab.button("Erase").click()
    await tab.sees("The erasure is done")
  })

  test("erasure: it is pending while one of three nodes is down, and the cluster is degraded", async (t) => {
    const { owner, start, openTab } = stage(t)
    const { dev, tab } = await start({ kind: "cluster", env: { URSULA_NODE_GC_GRACE_MS: "1000" } })
    await dev.create("secret", [1])
    const cluster = await openTab(dev.url)
    await cluster.go("/cluster")
    await cluster.sees("Every node answers")

    const node = (await dev.nodes()).at(-1)
    const resume = () => process.kill(node, "SIGCONT")
    owner.after(resume)
    process.kill(node, "SIGSTOP")
    await cluster.sees(/Every group has a leader, but[^]*Node 3\s+down/)

    await tab.open("secret")
    await tab.button("Delete the stream").click()
    await tab.sees("up to 30 days", tab.dialog)
    await tab.button("Erase instead…").click()
    await tab.dialog.getByLabel("Type the name").fill("secret")
    await tab.button("Erase").click()

    await tab.sees("The erasure is pending")
    await tab.page.reload()
    await tab.sees("The erasure is pending")
    await cluster.sees("1 erasure is pending")

    resume()
    await tab.sees("The erasure is done")
    await eventually(async () => assert.doesNotMatch(await cluster.page.locator("main").innerText(), /erasure|down/))
  })

  test("erasure: the offer to undo a deletion ends with it, and Deleted can be searched", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await dev.send("PATCH", "../default", undefined, { "Bucket-Keep-Deleted": "3600" })
    for (const name of ["ada/1", "Bob/1"]) {
      await dev.create(name, [1])
      await dev.delete(name)
    }

    await tab.go("?status=deleted&contains=bob")
    await tab.sees("Bob/1")
    assert.doesNotMatch(await page.locator("main").innerText(), /ada/)

    await tab.go("?deleted=ada/1")
    await tab.button("Undo").waitFor()
    await dev.send("POST", "__ds/erasures?stream=ada/1")
    await tab.button("Undo").waitFor({ state: "detached" })
  })

  test("a deleted stream with a fork says that its name stays taken", async (t) => {
    const { dev, tab } = await stage(t).start()
    await dev.create("source", [1])
    await dev.create("fork", [], { "Stream-Forked-From": "/default/source" })
    await dev.delete("source")

    await tab.open("source")
    await tab.sees(/This stream was deleted\s+Its forks keep the events/)
  })
}
