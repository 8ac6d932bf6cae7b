// A proxy that gives each of many clients a link of its own, which is slow, loses requests at random, and can go offline.
// The scripts of the shared proxy hold for all clients together.
import { once } from "node:events"
import { Agent, request } from "node:http"
import type { IncomingMessage, ServerResponse } from "node:http"
import { buffer } from "node:stream/consumers"
import { setTimeout as sleep } from "node:timers/promises"

import { serve } from "./processes.js"
import type { Owner } from "./processes.js"

/** A seeded source of numbers from 0 to 1 (xorshift). */
export function randomOf(seed: number): () => number {
  let state = Math.imul(seed + 1, 0x9e3779b1) | 1
  return () => {
    state ^= state << 13
    state ^= state >>> 17
    state ^= state << 5
    return (state >>> 0) / 2 ** 32
  }
}

export class Link {
  /** The share of requests or responses that are lost. */
  loss = 0
  /** The longest delay of a request. Most have a tenth of it. */
  delayMs = 0
  /** What the link has forwarded: methods with paths. */
  readonly requests: string[] = []
  /** A request waits for the result of this function. */
  hold: (request: string) => Promise<unknown> | undefined = () => undefined
  /** Called with each request that reaches the server, and with its response. */
  observe: (request: string, body: Buffer, response: Promise<IncomingMessage>) => void = () => {}
  readonly open = new Set<ServerResponse>()
  /** The requests after `close`. */
  readonly late: string[] = []
  #isOnline = true
  #isClosed = false

  constructor(
    readonly id: number,
    readonly random: () => number,
  ) {}

  /** For the option `fetch` of a client. */
  readonly fetch: typeof fetch = async (url, init) => {
    if (this.#isClosed) {
      this.late.push(`${init?.method} ${url}`)
      return Response.json({ error: { code: "closed", message: "the link is closed", retry: "no" } }, { status: 400 })
    }
    const headers = new Headers(init?.headers)
    headers.set("x-link", String(this.id))
    return fetch(url, { ...init, headers })
  }

  /** Refuses all later requests for good, so that no client retries beyond its test. */
  close(): void {
    this.#isClosed = true
    this.isOnline = false
  }

  get isOnline(): boolean {
    return this.#isOnline
  }

  set isOnline(isOnline: boolean) {
    this.#isOnline = isOnline
    if (!isOnline) this.open.forEach((response) => response.destroy())
  }
}

export class Network {
  url = ""
  readonly #links: Link[] = []
  readonly #agent = new Agent({ keepAlive: true })

  private constructor(private readonly server: string) {}

  static async start(owner: Owner, server: string): Promise<Network> {
    const network = new Network(server)
    network.url = await serve(owner, (incoming, response) => {
      network.#serve(incoming, response).catch(() => response.destroy())
    })
    owner.after(() => network.#agent.destroy())
    return network
  }

  link(seed = 0): Link {
    const link = new Link(this.#links.length, randomOf(seed))
    this.#links.push(link)
    return link
  }

  async #serve(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method, url: path, headers } = incoming
    const link = this.#links[Number(headers["x-link"])]
    if (!link?.isOnline || link.random() < link.loss / 2) return void response.destroy()
    link.open.add(response)
    response.on("close", () => link.open.delete(response))
    const body = await buffer(incoming)
    await link.hold(`${method} ${path}`)
    // A request that is under way arrives, also if its client has gone offline or has left.
    await sleep(link.random() * link.delayMs * (link.random() < 0.2 ? 1 : 0.1))
    link.requests.push(`${method} ${path}`)
    const outgoing = request(`${this.server}${path}`, { method, headers, agent: this.#agent })
    outgoing.on("error", () => response.destroy())
    const answered = once(outgoing.end(body), "response").then(([answer]) => answer as IncomingMessage)
    link.observe(`${method} ${path}`, body, answered)
    const answer = await answered
    if (response.destroyed || link.random() < link.loss / 2) {
      answer.destroy()
      return void response.destroy()
    }
    response.on("close", () => answer.complete || answer.destroy())
    answer.on("error", () => response.destroy())
    response.writeHead(answer.statusCode ?? 502, answer.headers).flushHeaders()
    answer.pipe(response)
  }
}
