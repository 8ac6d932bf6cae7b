// Streams and servers that change while the console shows them.

import assert from "node:assert/strict"
import { test } from "node:test"

import { RUN, eventsOf } from "../lib/samples.js"
import { Dev, Relay, eventually, numbered } from "../lib/server.js"

const offsets = (records) => records.map(({ next }) => next)

export function liveTests(stage) {
  async function behindRelay(t, { kind, ...options }) {
    const { owner, openTab } = stage(t)
    const dev = await Dev.start(owner, { kind })
    const relay = await Relay.start(owner, dev, options)
    const tab = await openTab(relay.url)
    return { dev, relay, tab, page: tab.page }
  }

  test("a view leaves silent connections, and is not called live until it has an event stream", async (t) => {
    let isRefusing = false
    const refuses = (url) => isRefusing && url.includes("live=sse")
    const { dev, relay, tab, page } = await behindRelay(t, { downStatus: 503, refuses })
    await dev.create("quiet", numbered(0, 1))
    await tab.open("quiet")
    await tab.hasRows(await dev.records("quiet"))
    await tab.isAt({ next: await dev.append("quiet", numbered(1, 1)) })
    isRefusing = true
    const refused = page.waitForResponse((response) => response.status() === 503)
    relay.silence()
    await refused
    await page.getByText("Reconnecting…").waitFor({ state: "hidden" })
    await tab.sees("Offline", page.locator(".follow"))
    isRefusing = false
    await tab.sees("Following", page.locator(".follow"))
    await dev.append("quiet", numbered(2, 1))
    await tab.hasRows(await dev.records("quiet"))
  })

  test("a list leaves silent connections", async (t) => {
    const { dev, relay, tab } = await behindRelay(t, {})
    await dev.create("before", numbered(0, 1))
    await tab.go()
    await tab.sees("before")
    relay.silence()
    await dev.create("afterwards", numbered(0, 1))
    await tab.sees("afterwards")
  })

  test("the live demo run has each row once after a restart of the server", async (t) => {
    const { dev, tab, page } = await behindRelay(t, { kind: "durable" })
    await tab.go()
    await tab.button("Write sample streams").click()
    await tab.sees("has not arrived in Vienna")
    await tab.button("Events").click()
    await dev.stop()
    await tab.sees("Reconnecting…")
    await dev.restart()
    // The page writes the run event by event. On a slow machine that takes longer than one wait may.
    for (let count = 10; count < eventsOf(RUN).length; count += 10) {
      await eventually(async () => assert.ok((await dev.records(RUN)).length >= count, `the run has ${count} events`))
    }
    await tab.sees(/^closed/, page.locator(".stream-head .meta"))
    const records = await dev.records(RUN)
    assert.deepEqual(
      records.map(({ data }) => data),
      eventsOf(RUN),
    )
    await tab.isAt(records.at(-1))
    assert.deepEqual(await tab.allRows(), offsets(records))
    await page.getByText("Reconnecting…").waitFor({ state: "hidden" })
  })

  test("a fast stream has each row once after crashes behind a proxy that answers 502", async (t) => {
    const { dev, tab } = await behindRelay(t, { kind: "durable", downStatus: 502 })
    await dev.create("fast", numbered(0, 1))
    await tab.open("fast")
    await tab.isAt((await dev.records("fast"))[0])
    let count = 1
    for (let round = 0; round < 3; round++) {
      let next
      for (let batch = 0; batch < 20; batch++, count += 20) next = await dev.append("fast", numbered(count, 20))
      // One crash comes while events are on their way, and one when the page has them all.
      if (round > 0) await tab.isAt({ next })
      if (round < 2) await dev.restart()
    }
    assert.deepEqual(await tab.allRows(), offsets(await dev.records("fast")))
  })

  test("a server in memory that restarts shows none of the events that it has lost", async (t) => {
    const { dev, tab } = await behindRelay(t, { kind: "memory" })
    await dev.create("again", ['"old"', '"old"'])
    await tab.open("again")
    await tab.hasRows(await dev.records("again"))
    await dev.restart()
    await dev.create("again", ['"new"', '"new"', '"new"'])
    await tab.sees("The stream was replaced")
    await tab.sees(/^(\S+\s+"new"\s*){3}$/, tab.rows)
  })

  test("a stream is created, trimmed, closed, deleted and created again while it is open", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await tab.open("changing")
    await tab.sees("There is no such stream")
    await dev.create("changing")
    await tab.sees("The stream has no events")
    for (const event of numbered(0, 8)) await dev.append("changing", [event])
    const records = await dev.records("changing")
    await tab.hasRows(records)

    await page.keyboard.press("Home")
    await tab.isAt(records[0])
    await dev.trim("changing", records[5].offset)
    await tab.sees("The stream was trimmed")
    await tab.hasRows(records.slice(5))
    await tab.isAt(records[5])

    // A playhead that is paused stays where it is.
    const next = await dev.append("changing", numbered(8, 1))
    await dev.close("changing")
    await tab.sees(/^closed/, page.locator(".stream-head .meta"))
    await tab.hasRows([...records.slice(5), { next }])
    await tab.isAt(records[5])

    await dev.delete("changing")
    await tab.sees("This stream was deleted")
    await dev.create("changing", numbered(100, 2))
    const fresh = await dev.records("changing")
    await tab.hasRows(fresh)
    await tab.isAt(fresh[1])
    await tab.sees("The stream was replaced")
  })

  test("scrolling up pauses and loads earlier events, and the list goes live again", async (t) => {
    const { dev, tab, page } = await stage(t).start()
    await dev.create("busy", numbered(0, 900))
    const records = await dev.records("busy")
    await tab.open("busy")
    await tab.isAt(records.at(-1))
    await page.locator(".scroller").hover()
    await eventually(async () => {
      await page.mouse.wheel(0, -20_000)
      assert.equal(await page.locator(`#event-${records[0].next}`).count(), 1)
    })
    const next = await dev.append("busy", numbered(900, 6000))
    await tab.button("Follow").click()
    await tab.isAt({ next })
    assert.ok((await tab.rows.count()) < 100)
  })
}
