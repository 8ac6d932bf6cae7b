// Each change of the console takes effect or fails, behind a proxy that redirects it or shows a login page.

import assert from "node:assert/strict"
import { readFileSync } from "node:fs"
import { test } from "node:test"

import { CHROMIUM, launch } from "./lib/browser.js"
import { BUCKET, Dev, Owner, forward, serve } from "./lib/server.js"

const { answers } = JSON.parse(readFileSync(new URL("../../../clients/testing/vectors/changes.json", import.meta.url), "utf8"))
const JSON_TYPE = { "Content-Type": "application/json" }
const PRODUCER = { ...JSON_TYPE, "Producer-Id": "p", "Producer-Epoch": "0", "Producer-Seq": "0" }

/** The requests about an existing stream, each with a path whose response it changes. */
const changesOf = (name) => [
  [name, { path: name, method: "POST", headers: PRODUCER, body: "2", isRepeatable: true }],
  [name, { path: name, method: "POST", headers: { "Stream-Closed": "true" }, isRepeatable: true }],
  [`__ds/attributes/${name}`, { path: `__ds/attributes/${name}`, method: "PATCH", body: '{"a":1}', isRepeatable: true }],
  [`${name}-new`, { path: `${name}-new`, method: "PUT", headers: JSON_TYPE }],
  [name, { path: name, method: "DELETE" }],
]

/** Gives each change the `answer`. Its redirects lead to its own path `/moved`, because the console can reach no other origin. */
async function startProxy(owner, dev) {
  const proxy = { answer: undefined }
  proxy.url = await serve(owner, (request, response) => {
    const { method, url } = request
    const { answer } = proxy
    if (method === "GET" || url.startsWith("/moved/")) {
      forward(dev.url + url.replace(/^\/moved/, ""), request, response)
    } else if (answer.fault === "redirect") {
      response.writeHead(answer.status, { location: answer.location ?? `/moved${url}` }).end()
    } else {
      response.writeHead(answer.status, answer.headers).end(JSON.stringify(answer.body))
    }
  })
  return proxy
}

/** Runs in the page. Returns the message of the error. */
async function send(request) {
  const { Server } = await import("/console/api/server.js")
  try {
    await new Server(new URL("/", location.href)).send(request, new AbortController().signal)
    return undefined
  } catch (error) {
    return error.message
  }
}

test("a change takes effect or fails", { skip: !CHROMIUM && "there is no Chromium on PATH" }, async (t) => {
  const owner = Owner.of(t)
  const dev = await Dev.start(owner)
  const proxy = await startProxy(owner, dev)
  const page = await (await launch(owner)).newPage()
  await page.goto(`${proxy.url}/console/`)
  const shown = async (path) => {
    const response = await fetch(`${dev.url}/${BUCKET}/${path}`)
    return `${response.status} ${response.headers.get("stream-closed")} ${await response.text()}`
  }

  const elsewhere = { fault: "redirect", status: 302, location: `${dev.url}/login` }
  for (const [number, answer] of [...answers, elsewhere].entries()) {
    proxy.answer = answer
    await dev.create(`s${number}`, [1])
    for (const [path, request] of changesOf(`s${number}`)) {
      const earlier = await shown(path)
      const error = await page.evaluate(send, { ...request, path: `${BUCKET}/${request.path}` })
      const what = `${JSON.stringify(request)} after ${JSON.stringify(answer)}: ${error}`
      assert.equal((await shown(path)) !== earlier, error === undefined, what)
      if (answer.status >= 307) assert.equal(error, undefined, what)
      if (answer.status === 301 && error) assert.ok(error.includes(`redirected to ${proxy.url}/moved/`), what)
    }
  }
})
