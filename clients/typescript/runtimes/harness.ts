// Servers that end with their test.
import { once } from "node:events"
import { createServer } from "node:http"
import type { RequestListener } from "node:http"
import type { AddressInfo } from "node:net"

import { DEV, program, start } from "../../testing/node/kit.mts"
import type { Owner } from "../../testing/node/kit.mts"

/** Returns the URL of a new server in memory. */
export async function startUrsula(owner: Owner): Promise<string> {
  const { url } = await start(owner, program(), [...DEV, "--listen", "127.0.0.1:0"])
  return url
}

/** Returns the URL of a new server behind the faulty proxy. */
export async function startProxied(owner: Owner): Promise<string> {
  const server = await startUrsula(owner)
  const { url } = await start(owner, "python3", ["../../testing/faulty_proxy.py", "--server", server])
  return url
}

/** Returns the URL of a new HTTP server. */
export async function serve(owner: Owner, listener: RequestListener): Promise<string> {
  const server = createServer(listener).listen(0, "127.0.0.1")
  owner.after(() => server.close().closeAllConnections())
  await once(server, "listening")
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}
