// The transport of a page, behind a proxy that redirects its requests to the backend.
import assert from "node:assert/strict"
import { once } from "node:events"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { test } from "node:test"

import { UrsulaChatTransport } from "ursula-client/ai-sdk"

test("ai-sdk: a chat is not taken for cleared if the backend has got a GET", async (t) => {
  const server = createServer(({ method, url = "" }, response) => {
    if (url === "/moved") response.end(method === "POST" ? "{}" : '{"messages":[]}')
    else response.writeHead(Number(url.slice(1)), { location: "/moved" }).end()
  })
  await once(server.listen(0, "127.0.0.1"), "listening")
  t.after(() => server.close().closeAllConnections())
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const clear = (status: number) => new UrsulaChatTransport(url, { api: `${url}/${status}` }).clear("chat")

  for (const status of [301, 302, 303]) await assert.rejects(clear(status), new RegExp(`redirects to ${url}/moved`))
  for (const status of [307, 308]) await clear(status)
})
