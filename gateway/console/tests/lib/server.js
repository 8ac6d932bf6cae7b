// A real server with the requests that tests send to it, and waits for assertions.

import assert from "node:assert/strict"
import { createPrivateKey, sign } from "node:crypto"
import { readFileSync } from "node:fs"
import { setTimeout as sleep } from "node:timers/promises"

import { PATIENCE_MS, Scope, logsOfAll } from "../../../../clients/testing/node/processes.mts"
import { Server } from "../../../../clients/testing/node/servers.mts"

export { Relay, forward, serve } from "../../../../clients/testing/node/proxies.mts"
export { Key, program, run } from "../../../../clients/testing/node/servers.mts"
export { PATIENCE_MS, Process, temporaryFolder } from "../../../../clients/testing/node/processes.mts"

export const BUCKET = "default"
/** How long the server accepts a token after its end, for clocks that differ. */
export const LEEWAY_S = 90

/** Adds the logs of the servers to an error, once. */
function withLogs(error) {
  if (!(error instanceof Error) || reported.has(error)) return error
  reported.add(error)
  const logs = `\n${logsOfAll()}`
  // Some reporters print the stack, and others the message.
  const { stack, message } = error
  return Object.defineProperties(error, { stack: { value: stack + logs }, message: { value: message + logs } })
}
const reported = new WeakSet()

/** Repeats a check until it does not throw, and returns its result. A failure is its last error, with the logs of the servers. */
export async function eventually(check) {
  const deadline = performance.now() + PATIENCE_MS
  for (let pauseMs = 5; ; pauseMs = Math.min(200, pauseMs * 2)) {
    try {
      return await check()
    } catch (error) {
      if (performance.now() > deadline) throw withLogs(error)
    }
    await sleep(pauseMs)
  }
}

export class Owner extends Scope {
  /** An owner that ends with a test. Any failure of the test gets the logs, such as that of a wait of the browser. */
  static of(t) {
    const owner = new Owner()
    t.after(() => {
      withLogs(t.error?.cause)
      return owner.end()
    })
    return owner
  }
}

/** The same token of a key with another end, in seconds since 1970. */
export function expiring(key, token, exp) {
  const [header, claims] = token.split(".")
  const changed = { ...JSON.parse(Buffer.from(claims, "base64url")), iat: exp - 3600, nbf: exp - 3600, exp }
  const signed = `${header}.${Buffer.from(JSON.stringify(changed)).toString("base64url")}`

  const secret = createPrivateKey(readFileSync(key.path))
  const hash = secret.asymmetricKeyType === "ed25519" ? null : "sha256"
  const signature = sign(hash, Buffer.from(signed), { key: secret, dsaEncoding: "ieee-p1363" })
  return `${signed}.${signature.toString("base64url")}`
}

/** Each start has another port, so browsers reach a server that restarts through a relay. */
export class Dev extends Server {
  /** What the requests of the test itself send. */
  token

  static start(owner, options = {}) {
    return new Dev(owner, { ...options, changesPort: true }).restart()
  }

  /** Sends a request below the bucket, again while the server asks for that, and expects success. */
  async send(method, path, body, headers = {}) {
    // A connection that is kept could be closed by the server just when it is used again.
    const all = { Connection: "close", ...headers, ...(this.token && { Authorization: `Bearer ${this.token}` }) }
    const { response, text } = await eventually(async () => {
      const response = await fetch(`${this.url}/${BUCKET}/${path}`, { method, headers: all, ...(body !== undefined && { body }) })
      const text = await response.text()
      assert.notEqual(response.status, 503, text)
      return { response, text }
    })
    assert.ok(response.ok, `${method} ${path}: ${response.status} ${text}`)
    return { text, headers: response.headers }
  }

  /** Creates a JSON stream. */
  async create(name, events = [], headers = {}) {
    await this.send("PUT", encode(name), undefined, { "Content-Type": "application/json", ...headers })
    if (events.length > 0) await this.append(name, events)
  }

  /** Appends events in one request. A string is taken as JSON text. */
  append(name, events) {
    const texts = events.map((event) => (typeof event === "string" ? event : JSON.stringify(event)))
    return this.write(name, "application/json", `[${texts.join(",")}]`)
  }

  /** Appends one record, and returns the new tail. */
  async write(name, type, body) {
    return (await this.send("POST", encode(name), body, { "Content-Type": type })).headers.get("stream-next-offset")
  }

  close(name) {
    return this.send("POST", encode(name), undefined, { "Stream-Closed": "true" })
  }

  delete(name) {
    return this.send("DELETE", encode(name))
  }

  /** Removes whole appends before an offset, and returns where the stream begins then. */
  async trim(name, before) {
    return (await this.send("DELETE", `${encode(name)}?before=${before}`)).headers.get("stream-earliest-offset")
  }

  /** The records from an offset on, read without the code of the console. */
  async records(name, offset = "-1") {
    const records = []
    for (;;) {
      const { text, headers } = await this.send("GET", `${encode(name)}?format=records&offset=${offset}`)
      for (const line of text.split("\n")) if (line) records.push(JSON.parse(line))
      if (headers.has("stream-up-to-date")) return records
      offset = headers.get("stream-next-offset")
    }
  }
}

export const encode = (name) => name.split("/").map(encodeURIComponent).join("/")

/** Events with the numbers from `first` on. */
export const numbered = (first, count) => Array.from({ length: count }, (_, index) => ({ type: "tick", n: first + index }))
