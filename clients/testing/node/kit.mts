// What the tests in Node share: processes that end with their owner, seeds, and the Chromium of the system.

import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import type { ChildProcess } from "node:child_process"
import { once } from "node:events"
import { existsSync } from "node:fs"
import { delimiter, join } from "node:path"
import { createInterface } from "node:readline"

/** A test or a suite, which ends what it has started. */
export interface Owner {
  after(end: () => unknown): void
}

export interface Started {
  url: string
  stop(signal?: NodeJS.Signals): Promise<void>
}

/** How long a test waits for a condition. Only a failing test waits that long. */
export const PATIENCE_MS = Number(process.env.URSULA_PATIENCE_MS ?? 180_000)
/** `ursula dev`, with its listeners for operators on free ports. */
export const DEV = ["dev", "--operations-listen", "127.0.0.1:0", "--node-operations-listen", "127.0.0.1:0"]
const LOG_LINES_MAX = 50

/** The last lines of each process whose owner has not ended. */
const logs = new Map<ChildProcess, string[]>()
const running = new Set<ChildProcess>()
process.once("exit", () => running.forEach((child) => child.kill("SIGKILL")))

/** Keeps what a process prints, for the report of a failed wait. */
export function keepLog(owner: Owner, child: ChildProcess): string[] {
  const lines: string[] = []
  logs.set(child, lines)
  owner.after(() => logs.delete(child))
  for (const stream of [child.stdout, child.stderr]) {
    createInterface(stream!).on("line", (line) => lines.push(line) > LOG_LINES_MAX && lines.shift())
  }
  return lines
}

export function logsOfAll() {
  const parts = Array.from(logs, ([{ spawnargs, exitCode, signalCode }, lines]) => {
    const end = exitCode ?? signalCode
    return [`--- ${spawnargs.join(" ")} (${end === null ? "running" : `ended with ${end}`})`, ...lines]
  })
  return parts.flat().join("\n")
}

/** The path of the program `ursula`. */
export function program() {
  return process.env.URSULA_PROGRAM || assert.fail("URSULA_PROGRAM is the path of the program `ursula`")
}

/** Starts a server, and returns when it has printed its URL. `stop` ends it at once, as a crash does, or with another signal. */
export async function start(owner: Owner, file: string, args: string[], env = {}): Promise<Started> {
  const child = spawn(file, args, { env: { ...process.env, RUST_LOG: "warn", NO_COLOR: "1", ...env }, stdio: ["ignore", "pipe", "pipe"] })
  const [output, ended] = [keepLog(owner, child), once(child, "exit").finally(() => running.delete(child))]
  running.add(child)
  const stop = async (signal: NodeJS.Signals = "SIGKILL"): Promise<void> => void (child.kill(signal), await ended)
  owner.after(() => void child.kill("SIGKILL"))
  const url = await new Promise<string>((resolve, reject) => {
    createInterface(child.stdout).on("line", (line) => /https?:\/\/[^\s"]+/.exec(line)?.forEach(resolve))
    ended.then(([code]) => reject(new Error(`${file} ended with ${code}:\n${output.join("\n")}`)), reject)
  })
  return { url, stop }
}

/** The seeds from 1 to URSULA_SEEDS, or only URSULA_SEED. */
export function seedsOf(byDefault: number): number[] {
  const { URSULA_SEED: only, URSULA_SEEDS: count = byDefault } = process.env
  return only ? [Number(only)] : Array.from({ length: Number(count) }, (_, index) => index + 1)
}

/** Whole numbers below a limit, from a linear congruential generator. */
export function generator(seed: number): (limit: number) => number {
  let state = Math.imul(seed, 0x9e3779b1)
  return (limit) => Math.floor((((state = Math.imul(state, 1664525) + 1013904223) >>> 0) / 2 ** 32) * limit)
}

/** The path of a browser, if there is one. */
export const CHROMIUM = (process.env.PATH ?? "")
  .split(delimiter)
  .flatMap((folder) => ["chromium", "google-chrome"].map((name) => join(folder, name)))
  .find((path) => existsSync(path))

/** Starts that browser with `chromium` of playwright-core. It can resolve no name, so it reaches only the servers of the test. */
export async function launchBrowser(owner: Owner, chromium: any): Promise<any> {
  const isolation = ["--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE localhost", "--no-proxy-server", "--disable-quic"]
  const args = [...isolation, "--disable-gpu", "--disable-smooth-scrolling"]
  assert.ok(CHROMIUM, "there is no Chromium on PATH")
  const browser = await chromium.launch({ executablePath: CHROMIUM, args, timeout: PATIENCE_MS })
  owner.after(() => browser.close())
  return browser
}
