// The examples that `install` has prepared, their processes, a server and a browser. All end with their test.
import assert from "node:assert/strict"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { createRequire } from "node:module"
import { delimiter, join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"

import { DEV, PATIENCE_MS, launchBrowser, program, start } from "../../clients/testing/node/kit.mts"
import { ROOT, commandInFolder, commandInRoot } from "./documents.mjs"

/** @typedef {import("node:test").TestContext} Test */
/** @typedef {"packages" | "git" | "checkout"} Source where the client comes from */

export const INSTALLED = process.env.URSULA_EXAMPLES || assert.fail("URSULA_EXAMPLES is the folder of `tests/examples/install`")

/** @type {Source[]} */
export const SOURCES = ["packages", "git", "checkout"]

/**
 * @param {Test} t
 * @returns {Promise<import("../../clients/testing/node/kit.mts").Started>}
 */
export function startServer(t) {
  return start(t, program(), [...DEV, "--listen", "127.0.0.1:0"])
}

/**
 * Starts an example with the one command of its documents.
 * @param {Test} t
 * @param {string} example
 * @param {Source} source
 * @param {Record<string, string>} variables
 */
export function startExample(t, example, source, variables) {
  if (source === "checkout") return new Terminal(t, commandInRoot(example), join(INSTALLED, "checkout"), variables)

  const folder = join(INSTALLED, `${source}-${example}`)
  return new Terminal(t, commandInFolder(example), folder, { PATH: pathWithPython(source), ...variables })
}

/**
 * PATH with the virtual environment that has this client, or none.
 * @param {Source | "bare"} source
 */
export function pathWithPython(source) {
  return [join(INSTALLED, `${source}-python/bin`), process.env.PATH].join(delimiter)
}

/**
 * @param {string} what
 * @param {() => Promise<boolean>} condition
 */
export async function until(what, condition) {
  const deadline = Date.now() + PATIENCE_MS

  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `waited in vain for ${what}`)
    await sleep(100)
  }
}

/** A command in a process group of its own, as a shell starts it. */
export class Terminal {
  stdout = ""
  stderr = ""
  /** @type {number | string | undefined} Set when all processes of the command have closed its output. */
  #status
  #group

  /**
   * @param {Test} t
   * @param {string} command
   * @param {string} folder
   * @param {Record<string, string>} variables
   */
  constructor(t, command, folder, variables) {
    const env = { ...process.env, PYTHONPATH: "", PORT: "0", npm_config_offline: "true", ...variables }
    const child = spawn("bash", ["-c", command], { cwd: folder, env, detached: true, stdio: ["ignore", "pipe", "pipe"] })
    this.#group = child.pid

    child.stdout.setEncoding("utf8").on("data", (text) => (this.stdout += text))
    child.stderr.setEncoding("utf8").on("data", (text) => (this.stderr += text))
    child.once("close", (code, signal) => (this.#status = code ?? signal))

    t.after(async () => {
      if (this.#status !== undefined) return
      process.kill(-this.#group, "SIGKILL")
      await once(child, "close")
    })
  }

  /**
   * Waits for a line such as `Page: URL`.
   * @param {string} label
   * @returns {Promise<string>} the URL
   */
  async link(label) {
    const line = new RegExp(`^${label}: +(http\\S+)\n`, "m")
    await this.#until(`a line with ${label}`, () => line.test(this.stdout))
    return line.exec(this.stdout)[1]
  }

  /** @param {string} text */
  async prints(text) {
    await this.#until(text, () => this.stdout.includes(text))
  }

  /** @param {number} status */
  async endsWith(status) {
    await this.#until("the end", () => this.#status !== undefined)
    assert.equal(this.#status, status, this.stdout + this.stderr)
  }

  /** Presses Ctrl-C. The command must end without an error, and leave no process. */
  async interrupt() {
    const earlierErrors = this.stderr
    process.kill(-this.#group, "SIGINT")

    await this.#until("the end", () => this.#status !== undefined)
    // npm passes the signal on, and that second one can arrive while Node exits.
    assert.ok(this.#status === 0 || this.#status === "SIGINT", `the status is ${this.#status}:\n${this.stdout}${this.stderr}`)
    assert.equal(this.stderr, earlierErrors)
  }

  /**
   * @param {string} what
   * @param {() => boolean} condition
   */
  async #until(what, condition) {
    const deadline = Date.now() + PATIENCE_MS

    while (!condition()) {
      const canComeTrue = this.#status === undefined && Date.now() < deadline
      assert.ok(canComeTrue, `waited in vain for ${what}; status ${this.#status}:\n${this.stdout}${this.stderr}`)
      await sleep(10)
    }
  }
}

/**
 * Starts a browser. The test fails if a script of a page throws.
 * @param {Test} t
 * @returns {Promise<(url: string) => Promise<import("playwright-core").Page>>} a function that opens a page
 */
export async function startBrowser(t) {
  const { chromium } = createRequire(join(ROOT, "clients/typescript/guides/"))("playwright-core")
  /** @type {import("playwright-core").Browser} */
  const browser = await launchBrowser(t, chromium)

  /** @type {Error[]} */
  const errors = []
  t.after(() => assert.deepEqual(errors, []))

  return async (url) => {
    const page = await browser.newPage()
    page.setDefaultTimeout(PATIENCE_MS)
    page.on("pageerror", (error) => errors.push(error))
    await page.goto(url, { waitUntil: "commit" })
    return page
  }
}

/**
 * @param {string} url of the server
 * @param {string} stream
 * @returns {Promise<any[]>}
 */
export async function messages(url, stream) {
  const response = await fetch(`${url}/v1/stream/${stream}?offset=-1`)
  assert.equal(response.status, 200)
  return response.json()
}
