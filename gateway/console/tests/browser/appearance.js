// Every screen and dialog, light and dark, at the least width: no serious finding of axe-core, and nothing wider than the window.

import assert from "node:assert/strict"
import { test } from "node:test"

import { overflow, violations } from "../lib/browser.js"
import { ORDER, RUN, writeSamples } from "../lib/samples.js"

export function appearanceTests(stage) {
  test("every screen and dialog is accessible in both themes, and fits into 390 pixels", async (t) => {
    const { dev, tab, page } = await stage(t).start({}, { viewport: { width: 390, height: 800 } })
    const found = []
    const check = async (name, text, within) => {
      await tab.sees(text, within)
      for (const colorScheme of ["light", "dark"]) {
        await page.emulateMedia({ colorScheme })
        // Screens refresh by themselves, which can mislead a run of axe-core. A real violation is found every time.
        let serious = await violations(page)
        for (let again = 0; again < 3 && serious.length > 0; again++) serious = await violations(page)
        found.push(...serious.map((violation) => `${name}, ${colorScheme}: ${violation}`))
      }
      if ((await overflow(page)) > 0) found.push(`${name} is wider than the window`)
    }
    const visit = async (place, text) => {
      await tab.go(place)
      await check(place, text)
    }
    const dialog = async (name, text) => {
      await tab.button(name).click()
      await check(name, text, tab.dialog)
      await tab.button("Close").click()
    }

    await visit("", "No streams yet")
    await visit("/folds", "No folds")
    await visit("/workers", "No subscriptions")
    await visit("/compare", "Choose two streams")
    await visit("/stream/missing", "There is no such stream")

    await writeSamples(dev)
    await dev.create("wakes")
    await dev.send("PUT", "__ds/subscriptions/mail", JSON.stringify({ type: "pull-wake", pattern: "demo/orders/*", wake_stream: "wakes" }))
    await dev.append("demo/orders/1043", [{ type: "noted", set: {} }])
    await dev.send("PUT", "__ds/folds/totals?prefix=totals/", "sum /amount")
    await dev.create("totals/wrong", [{ amount: 1 }, { amount: "many" }])
    await visit("", "Order 1042")
    await visit("?contains=vienna", "The last matches")
    await visit("/workers", "Stream with work")
    await visit("/cluster", "Group 0")
    await visit(`/compare?left=default/${ORDER}&right=default/demo/orders/1041`, /\/order[^]*Events from the first difference/)
    await tab.go("/folds")
    await page.getByLabel("Stream", { exact: true }).fill(ORDER)
    await page.getByLabel("Built-in fold").fill("count by /type")
    await tab.button("Preview").click()
    await check("folds", /1 of 1 failing[^]*parcel_scanned/)
    await visit(`/stream/${RUN}?view=conversation&tab=state`, /The parcel is in Sydney[^]*The conversation so far/)
    await visit("/stream/demo/runs/rounding", "47 passed")
    assert.ok((await page.locator(".conversation").boundingBox()).width > 340)
    await visit("/stream/demo/runs/rounding?view=timeline", "Find the callers")
    await visit("/stream/totals/wrong?tab=state", "The fold stops at this event")

    await page.setViewportSize({ width: 900, height: 700 })
    await tab.open(ORDER)
    await check("event", "T-311", tab.details)
    await tab.button("State").click()
    await tab.button('"AU"', tab.details).click()
    await tab.sees("address_normalized changed", tab.details)
    await page.locator("[aria-busy=false]").waitFor()
    await check("state", '"authorized"', tab.details)
    await tab.button("Change").click()
    await check("change", "/shipping/country", page.locator(".changes"))
    await dialog("Copy as curl", "format=records")
    await dialog("Keyboard shortcuts", "Play or pause")
    await dialog("Delete the stream", "Type the name")
    await tab.button("Fork here").click()
    await tab.dialog.getByLabel("Replace it").check()
    await check("fork", "Create fork", tab.dialog)
    await tab.button("Create fork").click()
    await check("created fork", "Resume there", tab.dialog)
    await tab.link("Open the fork").click()
    await tab.sees("fork of")
    await tab.button("Use a token").click()
    await check("token", "Paste a token")
    assert.deepEqual(found, [])
  })

  test("the chosen theme lasts", async (t) => {
    const { tab, page } = await stage(t).start({}, { colorScheme: "light" })
    const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor)
    await tab.go()
    await tab.sees("No streams yet")
    const light = await background()
    await tab.button("Switch between light and dark").click()
    const dark = await background()
    assert.notEqual(dark, light)
    await page.reload()
    await tab.sees("No streams yet")
    assert.equal(await background(), dark)
  })
}
