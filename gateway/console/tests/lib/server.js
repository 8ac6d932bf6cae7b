// Real servers for tests, and requests to them. Ports come from the kernel, and everything ends with its owner.

import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { createPrivateKey, sign } from "node:crypto"
import { mkdtempSync, readFileSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { promisify } from "node:util"

import { DEV, PATIENCE_MS, logsOfAll, program, start } from "../../../../clients/testing/node/kit.mts"

export { PATIENCE_MS }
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

/** Ends things in the opposite order of their beginning. */
export class Owner {
  #ends = []

  /** An owner that ends with a test. Any failure of the test gets the logs, such as that of a wait of the browser. */
  static of(t) {
    const owner = new Owner()
    t.after(() => {
      withLogs(t.error?.cause)
      return owner.end()
    })
    return owner
  }

  after(end) {
    this.#ends.push(end)
  }

  async end() {
    const errors = []
    for (const end of this.#ends.splice(0).toReversed())
      await Promise.resolve()
        .then(end)
        .catch((error) => errors.push(error))
    if (errors.length > 0) throw errors[0]
  }

  folder() {
    const folder = mkdtempSync(join(tmpdir(), "ursula-console-"))
    this.after(() => rmSync(folder, { recursive: true, force: true, maxRetries: 20 }))
    return folder
  }
}

/** Runs `ursula` to its end, and returns what it has printed. */
export async function run(...args) {
  const { stdout, stderr } = await promisify(execFile)(program(), args)
  return stdout + stderr
}

/** A key that signs tokens, and the flags of a server that accepts them. */
export async function createKey(owner) {
  const name = join(owner.folder(), "key")
  await run("token", "key", name)
  const token = async (...flags) => /^[\w-]+\.[\w-]+\.[\w-]+$/m.exec(await run("token", "create", "--key", `${name}.pem`, ...flags))[0]
  /** The same token with another end, in seconds since 1970. */
  const expiring = (token, exp) => {
    const [header, claims] = token.split(".")
    const changed = { ...JSON.parse(Buffer.from(claims, "base64url")), iat: exp - 3600, nbf: exp - 3600, exp }
    const signed = `${header}.${Buffer.from(JSON.stringify(changed)).toString("base64url")}`
    const key = createPrivateKey(readFileSync(`${name}.pem`))
    const signature = sign(key.asymmetricKeyType === "ed25519" ? null : "sha256", Buffer.from(signed), { key, dsaEncoding: "ieee-p1363" })
    return `${signed}.${signature.toString("base64url")}`
  }
  return { flags: ["--token-keys", `${name}.json`], token, expiring }
}

/** A process of `ursula dev`. Each start has another port, so browsers reach a server that restarts through a relay. */
export class Dev {
  /** Missing while the server is stopped. */
  url
  /** What the requests of the test itself send. */
  token
  #process
  #start

  static async start(owner, flags = []) {
    const dev = new Dev()
    dev.#start = () => start(owner, program(), [...DEV, "--listen", "127.0.0.1:0", ...flags])
    owner.after(() => dev.stop())
    await dev.restart()
    return dev
  }

  async restart() {
    await this.stop()
    this.#process = await this.#start()
    this.url = this.#process.url
  }

  /** Ends the process at once, as a crash does. */
  async stop() {
    this.url = undefined
    await this.#process?.stop()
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
