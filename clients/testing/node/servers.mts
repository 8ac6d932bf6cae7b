// The only place where tests and benchmarks in Node start, kill and restart Ursula. Every server ends with its owner.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { join } from "node:path"

import { Process, Scope, temporaryFolder } from "./processes.mts"
import type { Owner } from "./processes.mts"

const ANY_PORT = "127.0.0.1:0"
const DEV = ["dev", "--operations-listen", ANY_PORT, "--node-operations-listen", ANY_PORT]

export interface ServerOptions {
  flags?: string[]
  /** Settings, as variables of the environment. */
  env?: Record<string, string>
  /** `ursula dev` in memory, the same with a folder that outlasts restarts, or `ursula cluster local`. */
  kind?: "memory" | "durable" | "cluster"
  /** Each start takes a free port, because tests that run side by side could take the old one. A `Relay` follows the server. */
  changesPort?: boolean
}

export class Server {
  url = ""
  /** Whether `url` leads to this server now. */
  isReady = false
  readonly #options: ServerOptions
  readonly #command: string[]
  readonly #scope = new Scope()
  #address = ANY_PORT
  #process: Process | undefined

  /** `restart` starts it. */
  constructor(owner: Owner, options: ServerOptions = {}) {
    this.#options = options
    this.#command = DEV

    if (options.kind === "durable") {
      this.#command = [...DEV, "--data-dir", temporaryFolder(this.#scope)]
    } else if (options.kind === "cluster") {
      this.#command = ["cluster", "local", "--dir", temporaryFolder(this.#scope)]
      // The ports are fixed, so the cluster gets an address that no other test uses.
      this.#address = `127.${100 + (process.pid >> 16)}.${(process.pid >> 8) & 255}.${process.pid & 255 || 1}:4437`
    }

    owner.after(async () => {
      await this.stop()
      await this.#scope.end()
    })
  }

  /** A server in memory. */
  static start(owner: Owner, env: Record<string, string> = {}, flags: string[] = []): Promise<Server> {
    return new Server(owner, { env, flags }).restart()
  }

  /** A server that keeps its data when it is restarted. */
  static durable(owner: Owner): Promise<Server> {
    return new Server(owner, { kind: "durable" }).restart()
  }

  /** Three storage nodes and two gateways, which are restarted together. */
  static cluster(owner: Owner): Promise<Server> {
    return new Server(owner, { kind: "cluster" }).restart()
  }

  /** Starts the server, after a crash if it is running. */
  async restart(): Promise<this> {
    await this.stop()

    const { flags = [], env, kind, changesPort } = this.#options
    this.#process = new Process(this.#scope, program(), [...this.#command, "--listen", this.#address, ...flags], {
      env: { RUST_LOG: "warn", NO_COLOR: "1", ...env },
      // A cluster kills its processes, and ends after them.
      killSignal: kind === "cluster" ? "SIGTERM" : "SIGKILL",
    })

    this.url = await this.#process.url()
    this.isReady = true
    if (!changesPort) this.#address = new URL(this.url).host
    return this
  }

  /** The gateways of a cluster, in their order. */
  async gateways(): Promise<{ url: string; pid: number }[]> {
    await this.#process!.reached("Kill any process")
    const { stdout } = this.#process!

    const urls = /serves streams on (.*)/.exec(stdout)![1]!.split(" and ")
    return Array.from(stdout.matchAll(/gateway\S* .*process (\d+)/g), ([, pid], index) => ({ url: urls[index]!, pid: Number(pid) }))
  }

  /** The processes of the storage nodes of a cluster, in their order. */
  async nodes(): Promise<number[]> {
    await this.#process!.reached("Kill any process")

    return Array.from(this.#process!.stdout.matchAll(/node\S* .*process (\d+)/g), ([, pid]) => Number(pid))
  }

  /** Ends the server at once, as a crash does. */
  async stop(): Promise<void> {
    this.isReady = false
    this.#process?.kill()
    await this.#process?.ended
  }
}

/** A key that signs access tokens. */
export class Key {
  /** The file with the private key. */
  readonly path: string
  /** The flags of a server that accepts its tokens. */
  readonly flags: string[]

  constructor(owner: Owner) {
    const name = join(temporaryFolder(owner), "key")
    run("token", "key", name)

    this.path = `${name}.pem`
    this.flags = ["--token-keys", `${name}.json`]
  }

  /** A token, by the flags of `ursula token create`. */
  token(...flags: string[]): string {
    return run("token", "create", "--key", this.path, ...flags).trim()
  }
}

/** The path of the program `ursula`. */
export function program(): string {
  return process.env.URSULA_PROGRAM || assert.fail("URSULA_PROGRAM is the path of the program `ursula`")
}

/** Runs `ursula` to its end, and returns its standard output. */
export function run(...args: string[]): string {
  return execFileSync(program(), args, { encoding: "utf8", stdio: "pipe" })
}
