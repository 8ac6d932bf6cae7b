// What a newcomer needs to find the way: pointers to buckets, commands that can be pasted, and the figures of the cluster.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { readdirSync } from "node:fs"
import { test } from "node:test"
import { promisify } from "node:util"

import { violations } from "../lib/browser.js"
import { Key, encode, eventually, program, temporaryFolder } from "../lib/server.js"

export function orientationTests(stage) {
  test("orientation: the first screen and an absent stream point to a new bucket", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await tab.enter()
    await tab.sees("No streams yet")

    await dev.send("PUT", "../demo")
    await dev.send("PUT", "../demo/hello")
    await tab.link("demo").click()
    await tab.link("hello").waitFor()

    await tab.open("demo/hello")
    await tab.sees("The bucket demo has a stream hello.")
    await tab.link("hello").click()
    await page.waitForURL(/#\/demo\/stream\/hello/)

    await dev.create("runs/1")
    await page.goto(`${dev.url}/console/#/runs/stream/1`)
    await tab.sees("The bucket default has a stream runs/1.")
  })

  test("orientation: a token learns of no bucket that it cannot see", async (t) => {
    const { owner, start } = stage(t)
    const key = new Key(owner)
    const { dev, tab, page } = await start({ flags: key.flags })
    dev.token = key.token("--bucket", "*", "--allow", "manage,create")
    await dev.send("PUT", "../secret")

    await tab.enter()
    await tab.useToken(key.token("--allow", "read"))
    await tab.sees("No streams that this token can read")
    // The second answer follows the drawing of the first.
    await page.waitForResponse(/v1\/buckets/)
    await page.waitForResponse(/v1\/buckets/)

    assert.doesNotMatch(await page.locator("body").innerText(), /secret|another one/)
    assert.equal(await page.getByRole("alert").count(), 0)
  })

  test("orientation: a shell takes the name in an advised command as text", async (t) => {
    const { owner, start } = stage(t)
    const { dev, tab, page } = await start()
    const name = "-it's $(touch ran); `touch ran` a"
    const path = `../shop/${encode(name)}`
    await dev.send("PUT", "../shop", undefined, { "Bucket-Keep-Deleted": "3600" })
    await dev.send("PUT", path, "old", { "Content-Type": "text/plain" })
    await dev.send("DELETE", path)
    await dev.send("PUT", path)

    await page.goto(`${dev.url}/console/#/shop?status=deleted`)
    await tab.button("Undelete").click()
    const command = await tab.dialog.locator("pre").innerText()

    const folder = temporaryFolder(owner)
    await promisify(execFile)("sh", ["-c", command.replace(/^ursula/, '"$0"'), program()], { cwd: folder })
    assert.deepEqual(readdirSync(folder), [])
    assert.equal((await dev.send("GET", "../shop/NEW_NAME")).text, "old")
  })

  test("orientation: the cluster shows its disk space and traffic, and works without a disk", async (t) => {
    const { start } = stage(t)
    const { dev, tab, page } = await start({ kind: "durable" })
    await dev.create("load")
    const traffic = page.getByRole("region", { name: "Traffic" })

    await tab.go("/cluster")
    await tab.sees(/Free disk space[^]*\d [MGT]iB/, page.getByRole("region", { name: "Nodes", exact: true }))
    await eventually(async () => {
      await dev.append("load", [{ n: 1 }])
      assert.match(await traffic.innerText(), /Appends\s+[\d.,]*[1-9][\d.,]*\/s\s+Written\s+[1-9]/)
    })
    await eventually(async () => assert.deepEqual(await violations(page), []))

    const health = JSON.parse((await dev.send("GET", "../v1/cluster")).text)
    delete health.nodes[0].disk
    await page.route(/v1\/cluster/, (route) => route.fulfill({ json: health }))
    await page.getByText("Free disk space").waitFor({ state: "detached" })
    await tab.sees(/Leads\s+Node 1/)
  })
}
