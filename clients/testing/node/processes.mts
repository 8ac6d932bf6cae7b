// Processes that end with their test, and waits whose failures show what the processes have printed.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import type { ChildProcess, SpawnOptions } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { after } from "node:test"
import { setTimeout as startTimer } from "node:timers"
import { setTimeout as sleep } from "node:timers/promises"
import { inspect } from "node:util"

/** How long a test waits for a condition. Only a failing test waits that long. */
export const PATIENCE_MS = Number(process.env.URSULA_PATIENCE_MS ?? 180_000)
const LOG_LINES_MAX = 50

/** A test or a suite, which ends what it has started. */
export interface Owner {
  after(end: () => unknown): void
}

/** An owner that is no test. It ends things in the opposite order of their beginning. */
export class Scope implements Owner {
  readonly #ends: (() => unknown)[] = []

  after(end: () => unknown): void {
    this.#ends.push(end)
  }

  async end(): Promise<void> {
    const errors: unknown[] = []
    for (const end of this.#ends.splice(0).toReversed()) {
      await Promise.try(end).catch((error) => errors.push(error))
    }

    if (errors.length > 0) throw errors[0]
  }
}

/** The suite in which this is called. */
export function suiteOwner(): Owner {
  const scope = new Scope()
  after(() => scope.end())
  return scope
}

export function temporaryFolder(owner: Owner): string {
  const folder = mkdtempSync(join(tmpdir(), "ursula-test-"))
  owner.after(() => rmSync(folder, { recursive: true, force: true, maxRetries: 20 }))
  return folder
}

/** The processes whose owners have not ended. */
const owned = new Set<Process>()
process.once("exit", () => owned.forEach((one) => one.kill()))

export interface ProcessOptions extends Pick<SpawnOptions, "cwd" | "env" | "stdio" | "killSignal"> {
  /** It gets a process group of its own, as from a shell, and signals reach the whole group. */
  detached?: boolean
}

export class Process {
  stdout = ""
  stderr = ""
  /** Both outputs, in the order of their arrival. */
  log = ""
  /** The exit status or the name of the signal, once the process and its children have closed the outputs. */
  status: number | string | undefined
  readonly ended: Promise<number | string>
  readonly child: ChildProcess
  readonly #options: ProcessOptions

  /** `env` adds to the environment of the test. */
  constructor(owner: Owner, file: string, args: string[], options: ProcessOptions = {}) {
    const env = { ...process.env, ...options.env }
    this.child = spawn(file, args, { ...options, env })
    this.#options = options

    for (const name of ["stdout", "stderr"] as const) {
      this.child[name]?.setEncoding("utf8").on("data", (text) => {
        this[name] += text
        this.log += text
      })
    }

    this.child.on("error", (error) => (this.log += `${error}\n`))
    this.ended = new Promise((resolve) => {
      this.child.once("close", (code, signal) => {
        this.status = code ?? String(signal)
        resolve(this.status)
      })
    })

    owned.add(this)
    owner.after(async () => {
      owned.delete(this)
      this.kill()
      // Outside a group, a child can survive and keep the outputs open.
      if (options.detached) await this.ended
    })
  }

  /** Waits for a complete line that contains `text`, and returns it. Fails if the process ends without one. */
  async reached(text: string): Promise<string> {
    const find = () => {
      const lines = this.stdout.split("\n").slice(0, -1)
      return lines.find((line) => line.includes(text))
    }

    await eventually(() => this.status !== undefined || find() !== undefined, `the line "${text}"`)
    return find() ?? assert.fail(`${this.child.spawnfile} ended with ${this.status} before "${text}":\n${this.log}`)
  }

  /** Waits for the first line with a URL, and returns that. */
  async url(): Promise<string> {
    const line = await this.reached("://")
    return /https?:\/\/[^\s"]+/.exec(line)?.[0] ?? assert.fail(`no URL is in "${line}"`)
  }

  /** Waits for the end with this status, and returns the standard output. */
  async endsWith(status: number | string): Promise<string> {
    await eventually(() => this.status !== undefined, `the end of ${this.child.spawnfile}`)
    assert.equal(this.status, status, this.log)
    return this.stdout
  }

  /** Ends the process at once, as a crash does, unless it gets another signal. */
  kill(signal = this.#options.killSignal ?? "SIGKILL"): void {
    if (this.status !== undefined) return

    if (this.#options.detached) process.kill(-this.child.pid!, signal)
    else this.child.kill(signal)
  }

  /** Kills the process when it has printed a line with `text`, and waits for its end. */
  async killAt(text: string): Promise<void> {
    await this.reached(text)
    this.kill()
    await this.endsWith("SIGKILL")
  }
}

/** The last lines of each process whose owner has not ended. */
export function logsOfAll(): string {
  const parts = Array.from(owned, ({ child, status, log }) => {
    const state = status === undefined ? "running" : `ended with ${status}`
    const lines = log.trimEnd().split("\n").slice(-LOG_LINES_MAX)
    return [`--- ${child.spawnargs.join(" ")} (${state})`, ...lines]
  })
  return parts.flat().join("\n")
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
  const holds = await Promise.race([poll(), late]).catch((error): void => void (last = error))
  isOver = true
  clearTimeout(timer)
  if (!holds) assert.fail(`${what} did not come true: ${last instanceof Error ? inspect(last) : last}\n${logsOfAll()}`)
}
