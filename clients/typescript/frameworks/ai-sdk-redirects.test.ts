// The transport of a page, behind a proxy that redirects its requests to the backend.
import assert from "node:assert/strict"
import { test } from "node:test"

import { UrsulaChatTransport } from "ursula-client/ai-sdk"

import { serve } from "./harness.js"

test("ai-sdk: a chat is not taken for cleared if the backend has got a GET", async (t) => {
  const url = await serve(t, ({ method, url = "" }, response) => {
    if (url === "/moved") response.end(method === "POST" ? "{}" : '{"messages":[]}')
    else response.writeHead(Number(url.slice(1)), { location: "/moved" }).end()
  })
  const clear = (status: number) => new UrsulaChatTransport(url, { api: `${url}/${status}` }).clear("chat")

  for (const status of [301, 302, 303]) await assert.rejects(clear(status), new RegExp(`redirects to ${url}/moved`))
  for (const status of [307, 308]) await clear(status)
})
