// HTTP servers of a test: scripted ones, and proxies in front of Ursula. They end with their owner.

import assert from "node:assert/strict"
import { once } from "node:events"
import { createServer, request as send } from "node:http"
import type { IncomingMessage, RequestListener, Server, ServerResponse } from "node:http"
import type { AddressInfo, Socket } from "node:net"
import { join } from "node:path"

import { Process } from "./processes.mts"
import type { Owner } from "./processes.mts"

/** Starts a scripted server, and returns its URL. */
export function serve(owner: Owner, listener: RequestListener): Promise<string> {
  return listen(owner, createServer(listener))
}

async function listen(owner: Owner, server: Server, host = "127.0.0.1", port = 0): Promise<string> {
  await once(server.listen(port, host), "listening")
  owner.after(() => server.close().closeAllConnections())
  return `http://${host}:${(server.address() as AddressInfo).port}`
}

/** Passes a request on to `url`, and its response back. Without a response, `fail` is called. */
export function forward(url: string, request: IncomingMessage, response: ServerResponse, fail = (): unknown => response.destroy()): void {
  const upstream = send(url, { method: request.method, headers: request.headers, agent: false })
  upstream.on("error", fail)
  response.on("close", () => upstream.destroy())

  upstream.on("response", (reply) => {
    response.writeHead(reply.statusCode!, reply.headers).flushHeaders()
    reply.on("error", () => response.destroy())
    reply.pipe(response)
  })
  request.pipe(upstream)
}

export interface RelayOptions {
  host?: string
  port?: number
  /** The path below which the server appears. */
  prefix?: string
  /** The answer while there is no server. By default, the connection closes. */
  downStatus?: number
  /** Chooses requests that fail as without the server. */
  refuses?: (url: string) => boolean
}

/** A reverse proxy that keeps its address when the server restarts, and whose connections can fall silent. */
export class Relay {
  url = ""
  /** So many further connections are silent from their start. */
  doomed = 0
  /** The paths outside the prefix that were asked for. */
  readonly strays: string[] = []
  readonly #working = new Set<Socket>()

  static async start(owner: Owner, target: { url: string; isReady: boolean }, options: RelayOptions = {}): Promise<Relay> {
    const { host, port, prefix = "", downStatus, refuses } = options
    const relay = new Relay()

    // A connection that closes while it is used again would fail a request at random.
    const server = createServer({ keepAliveTimeout: 0 }, (request, response) => {
      if (!relay.#working.has(request.socket)) return

      const path = request.url!
      const fail = () => {
        if (downStatus && !response.headersSent) response.writeHead(downStatus).end("<h1>No server</h1>")
        else response.destroy()
      }

      if (!path.startsWith(`${prefix}/`)) {
        relay.strays.push(path)
        response.writeHead(404).end()
      } else if (!target.isReady || refuses?.(path)) {
        fail()
      } else {
        forward(target.url + path.slice(prefix.length), request, response, fail)
      }
    })

    server.on("connection", (socket) => {
      if (relay.doomed > 0) relay.doomed -= 1
      else relay.#working.add(socket)

      socket.on("close", () => relay.#working.delete(socket))
    })

    relay.url = (await listen(owner, server, host, port)) + prefix
    return relay
  }

  /** The open connections pass nothing more and stay open, as after the death of a machine. */
  silence(): void {
    for (const socket of this.#working) socket.write = () => true
    this.#working.clear()
  }
}

/** A fault of the shared proxy: see `clients/testing/README.md`. */
export interface Fault {
  fault: string
  method?: string
  path?: string
  times?: number
  skip?: number
  status?: number
  headers?: Record<string, string>
  body?: unknown
  bytes?: number
  delay_ms?: number
  hold?: boolean
}

/** A proxy in front of a server that fails as a script says. */
export class Proxy {
  url = ""

  static async start(owner: Owner, server: string, prefix = ""): Promise<Proxy> {
    const args = [join(import.meta.dirname, "../faulty_proxy.py"), "--server", server, "--prefix", prefix]

    const proxy = new Proxy()
    proxy.url = await new Process(owner, "python3", args).url()
    return proxy
  }

  async fail(...faults: Fault[]): Promise<void> {
    const response = await fetch(`${this.url}/_faults`, { method: "PUT", body: JSON.stringify(faults) })
    assert.equal(response.status, 200, await response.text())
  }

  /** The faults that are left, and what happened. */
  async report(): Promise<{
    left: Fault[]
    counts: Record<string, number>
    requests: { method: string; path: string }[]
  }> {
    return (await fetch(`${this.url}/_faults`)).json() as never
  }
}
