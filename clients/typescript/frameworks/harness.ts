// What the tests of all frameworks share: servers, programs that are killed, the code of guides, and the view of the console.
//
// `npm test -- claude` runs only the files `claude*.test.ts`, and compiles only what they import. Options go to Node:
// `npm test -- claude --test-name-pattern=restart`. `npx tsc | grep claude` shows the type errors of these files alone.
import assert from "node:assert/strict"
import { execFile, spawn } from "node:child_process"
import type { ChildProcess } from "node:child_process"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"

import { extract } from "../tests/lib/guides.js"
import { PATIENCE_MS, eventually, keepLog, shared } from "../tests/lib/processes.js"
import type { Owner } from "../tests/lib/processes.js"
import { compile } from "./compile.mjs"

// `Server.durable(t)` keeps its data and its address over `restart()`.
export { PATIENCE_MS, Proxy, Server, eventually, freePort, freshName, pushFold, suiteOwner, vectors } from "../tests/lib/processes.js"
export type { Fault, Owner } from "../tests/lib/processes.js"
export { FAULTS, TRANSIENT, generator, seedsOf } from "../tests/lib/chance.js"

/** The folder of the compiled tests. Programs in it find the frameworks and `ursula-client`. */
export const target = fileURLToPath(new URL(".", import.meta.url))

const compiled = new Map<string, string>()

/** A Node program in a process of its own, which ends with the test. It reports a point by printing a line. */
export class Program {
  stdout = ""
  stderr = ""
  /** The exit status, or the name of the signal. */
  readonly ended: Promise<number | string>
  readonly child: ChildProcess
  #hasEnded = false

  constructor(owner: Owner, args: string[], { cwd = target, env = {} }: { cwd?: string; env?: Record<string, string> } = {}) {
    this.child = spawn(process.execPath, ["--enable-source-maps", ...args], { cwd, env: { ...process.env, ...env } })
    this.child.stdout?.setEncoding("utf8").on("data", (text) => (this.stdout += text))
    this.child.stderr?.setEncoding("utf8").on("data", (text) => (this.stderr += text))
    keepLog(owner, this.child)
    this.ended = new Promise((resolve) => {
      this.child.once("close", (status, signal) => {
        this.#hasEnded = true
        resolve(status ?? String(signal))
      })
    })
    owner.after(() => this.child.kill("SIGKILL"))
  }

  /** Starts a file of this folder, such as `claude-agent.ts`. */
  static start(owner: Owner, file: string, args: string[] = [], env: Record<string, string> = {}): Program {
    if (!compiled.has(file)) compiled.set(file, compile(file))
    return new Program(owner, [compiled.get(file)!, ...args], { env })
  }

  /** Waits for a complete line that contains `text`, and returns it. Fails if the program ends without one. */
  async reached(text: string): Promise<string> {
    const line = () => this.stdout.split("\n").slice(0, -1).find((line) => line.includes(text))
    await eventually(() => this.#hasEnded || line() !== undefined, `the line "${text}"`)
    return line() ?? assert.fail(`the program ended before "${text}":\n${this.stdout}${this.stderr}`)
  }

  /** Sends SIGKILL when the program has reported a point, and waits for its end. */
  async killAt(text: string): Promise<void> {
    await this.reached(text)
    this.child.kill("SIGKILL")
    assert.equal(await this.ended, "SIGKILL")
  }

  /** Waits for a successful end, and returns what the program has printed. */
  async output(): Promise<string> {
    assert.equal(await this.ended, 0, this.stdout + this.stderr)
    return this.stdout
  }
}

/** A guide of `docs/guides`. Its files are the `js`, `jsx` and `html` blocks whose first line is a comment with a file name. */
export class Guide {
  readonly folder: string
  readonly text: string

  /** Writes the files into a folder. `addresses` replaces text in them, such as `http://127.0.0.1:4437`. */
  constructor(name: string, addresses: Record<string, string>) {
    this.folder = extract(name, addresses, join(target, "guides"))
    this.text = readFileSync(join(shared, "../../docs/guides", `${name}.md`), "utf8")
  }

  /** The contents of the blocks that are marked `text output`. */
  get outputs(): string[] {
    return Array.from(this.text.matchAll(/^```text output\n([^]*?)^```$/gm), ([, output = ""]) => output)
  }

  /** Starts a file of the guide. */
  start(owner: Owner, file: string, args: string[] = [], env: Record<string, string> = {}): Program {
    return new Program(owner, [file, ...args], { cwd: this.folder, env })
  }
}

export interface Turn {
  kind: string
  title?: string
  text?: string
  result?: unknown
}

/** The turns that the Conversation view of the console shows for a stream. */
export async function conversation(streamUrl: string): Promise<Turn[]> {
  const { stdout } = await promisify(execFile)(process.execPath, [join(shared, "conversation.mjs"), streamUrl], { timeout: PATIENCE_MS })
  return JSON.parse(stdout)
}
