// Servers and proxies that tests start. They end with the test.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { once } from "node:events"
import { mkdtempSync, readFileSync, rmSync } from "node:fs"
import { createServer } from "node:net"
import type { AddressInfo } from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after } from "node:test"
import { setTimeout as startTimer } from "node:timers"
import { setTimeout as sleep } from "node:timers/promises"
import { fileURLToPath } from "node:url"
import { inspect } from "node:util"

import { ursula } from "ursula-client"
import type { ClientOptions, Ursula } from "ursula-client"

import { DEV, PATIENCE_MS, logsOfAll, program, start } from "../../../testing/node/kit.mts"
import type { Owner, Started } from "../../../testing/node/kit.mts"

export { PATIENCE_MS, keepLog } from "../../../testing/node/kit.mts"
export type { Owner }

/** Files that all clients share. */
export const shared = fileURLToPath(new URL("../../../testing", import.meta.url))

/** The content of a file of shared cases. */
export function vectors(name: string): any {
  return JSON.parse(readFileSync(join(shared, "vectors", `${name}.json`), "utf8"))
}

/** The suite in which this is called. */
export function suiteOwner(): Owner {
  const ends: (() => unknown)[] = []
  after(async () => {
    for (const end of ends.toReversed()) await end()
  })
  return { after: (end) => ends.push(end) }
}

/** A server of its own. */
export class Server {
  #process: Started | undefined
  url = ""

  private constructor(
    private readonly owner: Owner,
    private readonly flags: string[],
    private readonly isCluster = false,
    private readonly settings = {},
  ) {}

  /** A server in memory, with settings as variables of its environment. */
  static async start(owner: Owner, settings: Record<string, string> = {}): Promise<Server> {
    const server = new Server(owner, [], false, settings)
    await server.restart()
    return server
  }

  /** A server that keeps its data, and its port, when it is restarted. */
  static async durable(owner: Owner): Promise<Server> {
    const folder = mkdtempSync(join(tmpdir(), "ursula-client-"))
    const server = new Server(owner, ["--data-dir", folder])
    await server.restart()
    owner.after(async () => {
      await server.stop()
      rmSync(folder, { recursive: true, force: true })
    })
    return server
  }

  /** Three storage nodes and two gateways, which are restarted together. */
  static async cluster(owner: Owner): Promise<Server> {
    const folder = mkdtempSync(join(tmpdir(), "ursula-client-"))
    const server = new Server(owner, ["--dir", folder], true)
    // The ports are fixed, so the cluster gets an address that no other test uses.
    server.url = `http://127.${100 + (process.pid >> 16)}.${(process.pid >> 8) & 255}.${process.pid & 255 || 1}:4437`
    await server.restart()
    owner.after(async () => {
      await server.stop()
      rmSync(folder, { recursive: true, force: true })
    })
    return server
  }

  async restart(): Promise<void> {
    await this.stop()
    const listen = ["--listen", this.url ? new URL(this.url).host : "127.0.0.1:0"]
    const flags = [...(this.isCluster ? ["cluster", "local"] : DEV), ...listen, ...this.flags]
    this.#process = await start(this.owner, program(), flags, this.settings)
    this.url = this.#process.url
  }

  /** Ends the process at once, as a crash does, or those of a cluster. */
  async stop(): Promise<void> {
    // A cluster kills its processes, and ends after them.
    await this.#process?.stop(this.isCluster ? "SIGTERM" : "SIGKILL")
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
  private constructor(readonly url: string) {}

  static async start(owner: Owner, server: string, prefix = ""): Promise<Proxy> {
    const args = [join(shared, "faulty_proxy.py"), "--server", server, "--prefix", prefix]
    const { url } = await start(owner, "python3", args)
    return new Proxy(url)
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

/** Runs a module that has imported the library, in a process of its own. */
export function runProgram(code: string): Promise<{ status: unknown; stdout: string; stderr: string }> {
  const args = ["--input-type=module", "-e", `import { ConflictError, ursula } from "ursula-client"\n${code}`]
  const options = { cwd: fileURLToPath(new URL("../..", import.meta.url)), timeout: PATIENCE_MS }
  return new Promise((resolve) => {
    execFile(process.execPath, args, options, (error, stdout, stderr) => {
      resolve({ status: error ? (error.code ?? error.signal) : 0, stdout, stderr })
    })
  })
}

let names = 0

/** A name that no other test uses. */
export function freshName(name = "test"): string {
  names += 1
  return `${name}/${process.pid}-${names}`
}

/** A client whose retries are fast enough for tests. */
export function clientOf({ url }: { url: string }, options: ClientOptions = {}): Ursula {
  return ursula(url, options)
}

/** A `fetch` that has no stream for the body, and resolves only when the response is complete. It notes each status. */
export function bufferedFetch(body: null | undefined, statuses: number[] = []): typeof fetch {
  return async (url, init) => {
    const response = await fetch(url, init)
    await response.clone().arrayBuffer()
    statuses.push(response.status)
    return Object.defineProperty(response, "body", { value: body })
  }
}

/** Creates a subscription. */
export async function subscribe({ url }: { url: string }, id: string, subscription: object): Promise<void> {
  const address = `${url}/v1/stream/__ds/subscriptions/${id}`
  const response = await fetch(address, { method: "PUT", body: JSON.stringify(subscription) })
  assert.equal(response.status, 201, await response.text())
}

/** Pushes a built-in fold for streams with a prefix. */
export async function pushFold({ url }: { url: string }, prefix: string, fold: string): Promise<void> {
  const address = `${url}/v1/stream/__ds/folds/${prefix.replaceAll("/", "-")}?prefix=${prefix}`
  const response = await fetch(address, { method: "PUT", body: fold })
  assert.equal(response.status, 201, await response.text())
}

/** A port where nothing listens. */
export async function freePort(): Promise<number> {
  const server = createServer().listen(0, "127.0.0.1")
  await once(server, "listening")
  const { port } = server.address() as AddressInfo
  server.close()
  await once(server, "close")
  return port
}

/**
 * Waits until a condition returns `true`. It can return an error to say why it does not hold yet; one that it throws ends the wait.
 * A failure has that error, and the logs of the processes.
 */
export async function eventually(condition: () => boolean | Error | Promise<boolean | Error>, what = `\`${condition}\``): Promise<void> {
  let last: unknown = "it has not returned"
  let timer: NodeJS.Timeout | undefined
  let isOver = false
  const poll = async () => {
    for (;;) {
      const result = await condition()
      if (isOver || (result && !(result instanceof Error))) return true
      last = result
      await sleep(10)
    }
  }
  const late = new Promise<false>((resolve) => (timer = startTimer(() => resolve(false), PATIENCE_MS)))
  const holds = await Promise.race([poll(), late]).catch((error) => void (last = error))
  isOver = true
  clearTimeout(timer)
  if (!holds) assert.fail(`${what} did not come true: ${last instanceof Error ? inspect(last) : last}\n${logsOfAll()}`)
}
