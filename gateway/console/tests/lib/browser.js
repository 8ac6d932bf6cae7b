// The Chromium of the system, and pages that fail their test on an error, a violation of the policy or a request to another host.
// With CONSOLE_FROM_SOURCE=1, pages get the files of `src` instead of those in the program.

import assert from "node:assert/strict"
import { join } from "node:path"
import { fileURLToPath } from "node:url"

import axe from "axe-core"
import { chromium } from "playwright-core"

import { launchBrowser } from "../../../../clients/testing/node/kit.mts"
import { PATIENCE_MS } from "../../../../clients/testing/node/processes.mts"

const SOURCES = fileURLToPath(new URL("../../src", import.meta.url))
const CONNECTIONS_MAX = 2

export { CHROMIUM } from "../../../../clients/testing/node/kit.mts"
export const launch = (owner) => launchBrowser(owner, chromium)

/** Runs in each page before its scripts. A request counts until its signal is aborted, which the console does at its end. */
function watch(connectionsMax) {
  addEventListener("securitypolicyviolation", (event) =>
    console.error(`violates ${event.violatedDirective}: ${event.blockedURI} ${event.sample}`),
  )
  const [send, open] = [fetch, new Set()]
  globalThis.fetch = (url, init) => {
    for (const request of open) if (request.signal?.aborted) open.delete(request)
    open.add({ url, signal: init?.signal })
    if (open.size > connectionsMax) console.error(`too many requests at a time: ${[...open].map((request) => request.url).join(" ")}`)
    return send(url, init)
  }
}

async function serveSources(context, base) {
  const entrance = await context.request.get(`${base}/console/`)
  const kept = Object.entries(entrance.headers()).filter(([name]) => /policy|options/.test(name))
  const isSource = (url) => url.href.startsWith(`${base}/console/`) && !url.href.endsWith(".md")
  await context.route(isSource, (route) => {
    const path = new URL(route.request().url()).pathname.split("/console/")[1] || "index.html"
    return route.fulfill({ path: join(SOURCES, path), headers: Object.fromEntries(kept) })
  })
}

/** A blank page with a profile of its own, for the server at `base`. Its problems are raised when the owner ends. */
export async function newPage(owner, browser, base, options = {}) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, reducedMotion: "reduce", ...options })
  const problems = []
  owner.after(async () => {
    await context.close()
    assert.deepEqual(problems, [])
  })
  context.setDefaultTimeout(PATIENCE_MS)
  if (process.env.CONSOLE_FROM_SOURCE) await serveSources(context, base)
  await context.addInitScript(watch, CONNECTIONS_MAX)
  context.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(base).origin) problems.push(`a request to ${request.url()}`)
  })
  const page = await context.newPage()
  page.on("pageerror", (error) => problems.push(error.stack ?? error.message))
  page.on("crash", () => problems.push("the page crashed"))
  page.on("dialog", (dialog) => {
    problems.push(`a dialog of the browser: ${dialog.message()}`)
    dialog.dismiss().catch(() => undefined)
  })
  page.on("console", (message) => {
    // The browser logs each request that fails, also those that the console expects. Only its own files must exist.
    const isMissingFile = message.location().url.startsWith(`${base}/console/`) && message.text().includes("status of 404")
    const isExpected = message.text().startsWith("Failed to load resource") && !isMissingFile
    if (message.type() === "error" && !isExpected) problems.push(`${message.text()} ${message.location().url}`)
  })
  return page
}

/** The serious and critical violations that axe-core finds in the page as it is now. */
export async function violations(page) {
  if (!(await page.evaluate(() => "axe" in globalThis))) await page.evaluate(axe.source)
  return page.evaluate(async () => {
    const { violations } = await globalThis.axe.run(document, { preload: false, resultTypes: ["violations"] })
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical")
    return serious.flatMap(({ id, nodes }) => nodes.slice(0, 4).map((node) => `${id}: ${node.html.slice(0, 120)}: ${node.failureSummary}`))
  })
}

/** By how many pixels the page is wider than its window. */
export const overflow = (page) =>
  page.evaluate(() => Math.max(...[...document.querySelectorAll("html, body, main")].map(({ scrollWidth }) => scrollWidth)) - innerWidth)
