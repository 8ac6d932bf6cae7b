// The seeds of randomised tests in Node, and the Chromium of the system.

import assert from "node:assert/strict"
import { existsSync } from "node:fs"
import { delimiter, join } from "node:path"

import { PATIENCE_MS } from "./processes.mts"
import type { Owner } from "./processes.mts"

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
