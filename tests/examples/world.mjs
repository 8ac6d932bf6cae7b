// The examples that `install` has prepared, their processes and a browser. All end with their test.
import assert from "node:assert/strict"
import { createRequire } from "node:module"
import { delimiter, join } from "node:path"

import { launchBrowser } from "../../clients/testing/node/kit.mts"
import { PATIENCE_MS, Process, eventually } from "../../clients/testing/node/processes.mts"
import { ROOT, commandInFolder, commandInRoot } from "./documents.mjs"

/** @typedef {import("node:test").TestContext} Test */
/** @typedef {"packages" | "git" | "checkout"} Source where the client comes from */

export const INSTALLED = process.env.URSULA_EXAMPLES || assert.fail("URSULA_EXAMPLES is the folder of `tests/examples/install`")

/** @type {Source[]} */
export const SOURCES = ["packages", "git", "checkout"]

/**
 * Starts an example with the one command of its documents.
 * @param {Test} t
 * @param {string} example
 * @param {Source} source
 * @param {Record<string, string>} variables
 * @param {string} [typed] what the user types into the terminal
 */
export function startExample(t, example, source, variables, typed) {
  if (source === "checkout") {
    const pip = { PATH: pathWithPython("bare"), PIP_NO_INDEX: "1", PIP_FIND_LINKS: join(INSTALLED, "packages-python") }
    return new Terminal(t, commandInRoot(example), join(INSTALLED, "checkout"), { ...pip, ...variables }, typed)
  }

  const folder = join(INSTALLED, `${source}-${example}`)
  return new Terminal(t, commandInFolder(example), folder, { PATH: pathWithPython(source), ...variables }, typed)
}

/**
 * PATH with the virtual environment that has this client, or none.
 * @param {Source | "bare"} source
 */
export function pathWithPython(source) {
  return [join(INSTALLED, `${source}-python/bin`), process.env.PATH].join(delimiter)
}

/** A command in a process group of its own, as a shell starts it. */
export class Terminal extends Process {
  /**
   * @param {Test} t
   * @param {string} command
   * @param {string} folder
   * @param {Record<string, string>} variables
   * @param {string} [typed]
   */
  constructor(t, command, folder, variables, typed = "") {
    const env = { PYTHONPATH: "", PORT: "0", npm_config_offline: "true", TYPED: typed, ...variables }
    super(t, "bash", ["-c", typed ? `exec ${command} < <(printf %s "$TYPED")` : command], { cwd: folder, env, detached: true, stdio: ["ignore", "pipe", "pipe"] })
  }

  /**
   * Waits for a line such as `Page: URL`.
   * @param {string} label
   * @returns {Promise<string>} the URL
   */
  async link(label) {
    const line = await this.reached(`${label}: `)
    return new RegExp(`^${label}: +(http\\S+)$`).exec(line)?.[1] ?? assert.fail(`no link is in "${line}"`)
  }

  /** Presses Ctrl-C. The command must end without an error, and leave no process. */
  async interrupt() {
    assert.equal(this.status, undefined, this.log)
    const earlierErrors = this.stderr
    this.kill("SIGINT")

    await eventually(() => this.status !== undefined, "the end")
    // npm passes the signal on, and that second one can arrive while Node exits.
    assert.ok(this.status === 0 || this.status === "SIGINT", `the status is ${this.status}:\n${this.log}`)
    assert.equal(this.stderr, earlierErrors)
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

/**
 * @param {import("playwright-core").Page} page
 * @param {string} text the whole text of an element
 */
export async function shows(page, text) {
  await page.getByText(text, { exact: true }).waitFor()
}

/**
 * Edits the address as a user does, which does not load the page again.
 * @param {import("playwright-core").Page} page
 * @param {string} name
 */
export async function changeHash(page, name) {
  await page.evaluate((hash) => {
    setTimeout(() => location.assign(`#${hash}`))
  }, name)
}
