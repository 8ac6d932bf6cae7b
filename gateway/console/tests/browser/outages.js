// Every screen while the server is away: none claims health or emptiness, none loses typed text, and all recover.

import assert from "node:assert/strict"
import { test } from "node:test"

import { ORDER, writeSamples } from "../lib/samples.js"
import { Dev, Relay } from "../lib/server.js"

/** Each place, and a text that only its data has. */
const SCREENS = [
  ["", /Order 1041/],
  ["?contains=Sydney", /The last matches/],
  [`/stream/${ORDER}`, /ticket_opened/],
  ["/stream/demo/runs/rounding", /one cent higher/],
  ["/stream/demo/documents/returns", /within 14 days/],
  ["/stream/demo/workflows/refund", /the bank did not answer/],
  [`/compare?left=default/${ORDER}&right=default/demo/orders/1041`, /Events from the first difference/],
  ["/folds", /demo-orders/],
  ["/workers", /mail/],
  ["/top", /Live readers|No traffic/],
  ["/cluster", /Every node answers/],
]
const NOTICE = /Reconnecting… This screen is as of \d\d:\d\d:\d\d/

export function outageTests(stage) {
  async function start(t) {
    const { owner, openTab } = stage(t)
    const dev = await Dev.start(owner, { kind: "durable" })
    const relay = await Relay.start(owner, dev, {})

    await writeSamples(dev)
    await dev.send("PUT", "__ds/subscriptions/mail", JSON.stringify({ type: "pull-wake", pattern: "mail/*", wake_stream: "wakes" }))
    return { dev, openTab: () => openTab(relay.url) }
  }

  test("outage: no screen claims anything or loses typed text, whether it was open before or not, and all recover", async (t) => {
    const { dev, openTab } = await start(t)
    const tabs = []
    for (const [place, shown] of SCREENS) {
      const tab = await openTab()
      await tab.go(place)
      await tab.sees(shown, tab.page.locator("main"))

      const box = tab.page.locator("main input[type=text]:visible").first()
      const hasBox = (await box.count()) > 0
      if (hasBox) await box.fill("half a thought")
      tabs.push({ tab, place, shown, box: hasBox && box })
    }

    await dev.stop()
    for (const { tab } of tabs) {
      await tab.sees(NOTICE)
      assert.doesNotMatch(await tab.page.locator("main.old").innerText(), /Every node answers|Following/)
    }
    await tabs.at(-1).tab.sees("The health is unknown")

    await dev.restart()
    for (const { tab, shown, box } of tabs) {
      await tab.sees(shown, tab.page.locator("main:not(.old)"))
      if (box) assert.equal(await box.inputValue(), "half a thought")
    }

    for (const { tab } of tabs) await tab.go("/nothing")
    await dev.stop()
    for (const { tab, place } of tabs) {
      await tab.go(place)
      await tab.sees(NOTICE)
      assert.equal(await tab.page.locator("main :is(.empty, .good):visible").count(), 0, place)
    }

    await dev.restart()
    for (const { tab, shown } of tabs) await tab.sees(shown, tab.page.locator("main:not(.old)"))
  })

  test("outage: a deletion says that it waits, and closing its dialog keeps the stream", async (t) => {
    const { dev, openTab } = await start(t)
    const tab = await openTab()
    await tab.open(ORDER)
    await tab.button("Delete the stream").click()
    await tab.dialog.getByLabel("Type the name").fill(ORDER)

    await dev.stop()
    await tab.button("Delete").click()
    await tab.sees("Waiting for the server. Close this dialog to keep the stream.", tab.dialog)
    await tab.button("Close").click()

    await dev.restart()
    await tab.page.locator("main:not(.old)").waitFor()
    await dev.send("HEAD", ORDER)
  })
}
