// A reverse proxy in front of a server. It keeps its address when the server restarts, and can serve it below a path.

import { once } from "node:events"
import { createServer, request as send } from "node:http"

/**
 * Returns the URL of the server behind the proxy, and the paths outside of it that were asked for.
 * Without the server it answers with `downStatus`, or else closes the connection.
 * `silence` makes the open connections drop all bytes, and `refuses` chooses requests that fail as without the server.
 */
export async function startRelay(owner, dev, { prefix = "", downStatus, refuses = () => false } = {}) {
  const strays = []
  const server = createServer((request, response) => {
    const fail = () => (downStatus && !response.headersSent ? response.writeHead(downStatus).end("<h1>No server</h1>") : response.destroy())
    if (!request.url.startsWith(`${prefix}/`)) {
      strays.push(request.url)
      return response.writeHead(404).end()
    }
    if (!dev.url || refuses(request.url)) return fail()
    const options = { method: request.method, headers: request.headers, agent: false }
    const upstream = send(dev.url + request.url.slice(prefix.length), options, (reply) => {
      response.writeHead(reply.statusCode, reply.headers).flushHeaders()
      reply.on("error", () => response.destroy()).pipe(response)
    })
    request.pipe(upstream.on("error", fail))
    response.on("close", () => upstream.destroy())
  })
  const sockets = new Set()
  server.on("connection", (socket) => sockets.add(socket.on("close", () => sockets.delete(socket))))
  const silence = () => {
    for (const socket of sockets) socket.write = () => true
  }
  // A connection that closes while it is used again would fail a request at random.
  server.keepAliveTimeout = 0
  await once(server.listen(0, "127.0.0.1"), "listening")
  owner.after(() => {
    server.close()
    server.closeAllConnections()
  })
  return { url: `http://127.0.0.1:${server.address().port}${prefix}`, strays, silence }
}
