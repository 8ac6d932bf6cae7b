// The protocols for watched-load.mjs, on bare sockets, so that servers are measured and not libraries.
// A client creates runs, appends tokens, and passes what a reader gets to a callback. Any refusal throws.
import { once } from "node:events"
import net from "node:net"
import { setTimeout as sleep } from "node:timers/promises"

/** Runs are divided into slots, which get their tokens in turn. */
export const SLOTS = 5
/** NATS syncs the messages of one JetStream stream one by one, and several streams in parallel. */
const JETSTREAMS = 8
const RETRY_MS = 1000
const LEADER_MS = 20_000
const buffer = Buffer.alloc(1 << 16)

/** @typedef {{ run: number, json: string }} Token */

class Client {
  /** @param {number[]} ports of all servers; the first gets the connections @param {(count: number) => void} acknowledge */
  constructor(ports, acknowledge) {
    this.port = ports[0]
    this.servers = ports.length
    this.acknowledge = acknowledge
  }

  /** @param {(text: string, socket: net.Socket) => void} onLines gets only whole lines */
  async connect(onLines) {
    let partial = ""
    const callback = (length) => {
      const text = partial + buffer.toString("latin1", 0, length)
      const end = text.lastIndexOf("\n") + 1
      partial = text.slice(end)
      if (end > 0) onLines(text.slice(0, end), socket)
      return true
    }
    const socket = net.connect({ host: "127.0.0.1", port: this.port, noDelay: true, onread: { buffer, callback } })
    socket.on("end", () => fail("the connection has ended"))
    await once(socket, "connect")
    return socket
  }
}

/**
 * A producer may have one line in flight, so each slot has a connection with one request at a time. The tokens that become due
 * meanwhile share the next line of their run, as in our libraries. Otherwise one slow request would delay all later ones for good.
 */
class Ursula extends Client {
  writers = []

  async create(runs) {
    const headers = "Content-Type: application/json\r\nContent-Length: 0\r\n"
    let created = 0
    const socket = await this.connectHttp((text) => {
      created += count(text, "HTTP/1.1 201")
      if (created === runs) socket.emit("created")
    })
    for (let run = 0; run < runs; run++) socket.write(head("PUT", `run-${run}`, headers))
    await once(socket, "created")
    socket.destroy()
    for (let slot = 0; slot < SLOTS; slot++) {
      const socket = await this.connectHttp((text) => this.onResults(text, slot))
      this.writers.push({ socket, waiting: new Map(), seq: 0, unanswered: 0, tokensPerLine: 0 })
    }
  }

  /** @param {Token[]} tokens @param {number} slot */
  append(tokens, slot) {
    const writer = this.writers[slot]
    for (const { run, json } of tokens) {
      const events = writer.waiting.get(run) ?? []
      events.push(json)
      writer.waiting.set(run, events)
    }
    if (writer.unanswered === 0) this.sendWaiting(writer)
  }

  /** Each step has a token for every run of its slot, so all lines have the same sequence and the same number of tokens. */
  sendWaiting(writer) {
    if (writer.waiting.size === 0) return

    let body = ""
    for (const [run, events] of writer.waiting) {
      body += `{"stream":"run-${run}","data":[${events.join(",")}],"producer":{"id":"agent","epoch":0,"seq":${writer.seq}}}\n`
      writer.tokensPerLine = events.length
    }
    writer.unanswered = writer.waiting.size
    writer.seq += 1
    writer.waiting.clear()

    const headers = `Content-Type: application/x-ndjson\r\nContent-Length: ${body.length}\r\n`
    writer.socket.write(head("POST", "__ds/append", headers) + body, "latin1")
  }

  onResults(text, slot) {
    if (text.includes('"error"')) fail(text)
    const results = count(text, '"status":')
    if (results === 0) return

    const writer = this.writers[slot]
    this.acknowledge(results * writer.tokensPerLine)
    writer.unanswered -= results
    if (writer.unanswered === 0) this.sendWaiting(writer)
  }

  async follow(run, onText) {
    const socket = await this.connectHttp(onText)
    socket.write(head("GET", `run-${run}?offset=-1&live=sse`))
  }

  connectHttp(onLines) {
    return this.connect((text) => {
      if (/HTTP\/1\.1 [^2]/.test(text)) fail(text)
      onLines(text)
    })
  }
}

class Redis extends Client {
  async create() {
    this.writer = await this.connect((text) => {
      if (/^-/m.test(text)) fail(text)
      this.acknowledge(count(text, "$"))
    })
  }

  /** @param {Token[]} tokens */
  append(tokens) {
    let commands = ""
    for (const { run, json } of tokens) commands += command("XADD", `run-${run}`, "*", "d", json)
    this.writer.write(commands, "latin1")
  }

  async follow(run, onText) {
    const readAfter = (id) => command("XREAD", "BLOCK", "0", "STREAMS", `run-${run}`, id)
    let reply = ""
    const socket = await this.connect((text) => {
      onText(text)
      reply += text
      if (reply.startsWith("-")) fail(reply)
      // A reply begins with 5 lines, of which the last counts the entries. An entry has 8, and the third is its ID.
      const lines = reply.split("\r\n")
      lines.pop()
      const entries = Number(lines[4]?.slice(1))
      if (lines.length !== 5 + 8 * entries) return
      reply = ""
      socket.write(readAfter(lines.at(-6)), "latin1")
    })
    socket.write(readAfter("0"))
  }
}

class Nats extends Client {
  /** A cluster does not sync, and is faster with one JetStream stream. */
  jetstreams = this.servers > 1 ? 1 : JETSTREAMS

  async create() {
    this.writer = await this.subscribe("acks", (text) => this.acknowledge(count(text, '"seq":')))
    this.api = await this.subscribe("api", (text) => {
      if (text.includes("io.nats.jetstream.api")) this.api.emit("reply", text)
    })

    for (let index = 0; index < this.jetstreams; index++) {
      const name = this.jetstream(index)
      await this.request(`STREAM.CREATE.${name}`, { name, subjects: [`${name}.*`], storage: "file", num_replicas: this.servers })
    }
  }

  jetstream(run) {
    return `runs-${run % this.jetstreams}`
  }

  /** @param {Token[]} tokens */
  append(tokens) {
    let messages = ""
    for (const { run, json } of tokens) messages += publish(`${this.jetstream(run)}.${run}`, "acks", json)
    this.writer.write(messages, "latin1")
  }

  /** As with an ordered consumer, stored messages are pushed and not acknowledged, and its state is in memory. */
  async follow(run, onText) {
    const name = this.jetstream(run)
    const inbox = `reader.${run}`
    await this.subscribe(inbox, onText)
    const config = { deliver_subject: inbox, filter_subject: `${name}.${run}`, ack_policy: "none", mem_storage: true, num_replicas: 1 }
    await this.request(`CONSUMER.CREATE.${name}`, { stream_name: name, config })
  }

  /** A new cluster refuses or ignores requests until it has a leader. */
  async request(subject, body) {
    const deadline = performance.now() + LEADER_MS
    for (;;) {
      this.api.write(publish(`$JS.API.${subject}`, "api", JSON.stringify(body)))
      const [reply] = await once(this.api, "reply", { signal: AbortSignal.timeout(RETRY_MS) }).catch(() => [""])
      if (reply && !reply.includes('"error"')) return
      if (performance.now() > deadline) fail(reply || `no reply to ${subject}`)

      await sleep(RETRY_MS)
    }
  }

  async subscribe(subject, onLines) {
    const socket = await this.connect((text, socket) => {
      if (/^-ERR/m.test(text)) fail(text)
      if (subject !== "api" && text.includes('"error"')) fail(text)
      if (text.includes("PING\r\n")) socket.write("PONG\r\n")
      onLines(text)
    })
    socket.write(`CONNECT {"verbose":false,"pedantic":false}\r\nSUB ${subject} 1\r\n`)
    return socket
  }
}

export const CLIENTS = { "http:": Ursula, "redis:": Redis, "nats:": Nats }

function head(method, path, headers = "") {
  return `${method} /default/${path} HTTP/1.1\r\nHost: 127.0.0.1\r\n${headers}\r\n`
}

function command(...words) {
  let text = `*${words.length}\r\n`
  for (const word of words) text += `$${word.length}\r\n${word}\r\n`
  return text
}

function publish(subject, replyTo, body) {
  return `PUB ${subject} ${replyTo} ${body.length}\r\n${body}\r\n`
}

function count(text, part) {
  let found = 0
  for (let at = text.indexOf(part); at >= 0; at = text.indexOf(part, at + part.length)) found += 1
  return found
}

function fail(text) {
  throw new Error(`the server has failed: ${text}`)
}
