// A headless Chromium, controlled over a pipe. Tests are skipped if there is none on PATH.
import { spawn } from "node:child_process"
import { accessSync, constants, mkdtempSync, readFileSync, rmSync } from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { tmpdir } from "node:os"
import { delimiter, extname, join, normalize } from "node:path"
import type { Readable, Writable } from "node:stream"

import { eventually } from "./processes.js"
import type { Owner } from "./processes.js"

type Reply = { id?: number; result?: any; error?: { message: string } }

const FLAGS = [
  "--headless",
  "--disable-gpu",
  "--disable-quic",
  "--no-first-run",
  "--disable-background-networking",
  "--disable-component-update",
  "--disable-sync",
  "--disable-dev-shm-usage",
  "--remote-debugging-pipe",
  "about:blank",
]

/** The path of a browser. */
export function chromium(): string | undefined {
  const folders = (process.env["PATH"] ?? "").split(delimiter)
  const paths = folders.flatMap((folder) => ["chromium", "google-chrome"].map((name) => join(folder, name)))
  return paths.find((path) => {
    try {
      accessSync(path, constants.X_OK)
      return true
    } catch {
      return false
    }
  })
}

export class Browser {
  #replies = new Map<number, (reply: Reply) => void>()
  #count = 0

  private constructor(private readonly pipe: Writable) {}

  static async start(t: Owner, program: string): Promise<Browser> {
    const profile = mkdtempSync(join(tmpdir(), "ursula-browser-"))
    // Browsers refuse to run as root without this.
    const more = process.getuid?.() === 0 ? ["--no-sandbox"] : []
    const stdio = ["ignore", "ignore", "ignore", "pipe", "pipe"] as const
    const child = spawn(program, [...more, `--user-data-dir=${profile}`, ...FLAGS], { stdio: [...stdio] })
    const browser = new Browser(child.stdio[3] as Writable)
    t.after(async () => {
      const ended = new Promise((resolve) => child.once("exit", resolve))
      void browser.send("Browser.close", {})
      await ended
      rmSync(profile, { recursive: true, force: true, maxRetries: 20 })
    })
    let rest = ""
    ;(child.stdio[4] as Readable).setEncoding("utf8").on("data", (text: string) => {
      const messages = (rest + text).split("\0")
      rest = messages.pop() ?? ""
      for (const message of messages) {
        const reply: Reply = JSON.parse(message)
        if (reply.id !== undefined) browser.#replies.get(reply.id)?.(reply)
      }
    })
    return browser
  }

  send(method: string, params: object, sessionId?: string): Promise<any> {
    this.#count += 1
    const id = this.#count
    this.pipe.write(`${JSON.stringify({ id, method, params, sessionId })}\0`)
    return new Promise((resolve, reject) => {
      this.#replies.set(id, ({ result, error }) => (error ? reject(new Error(error.message)) : resolve(result)))
    })
  }

  /** Opens a page in a window of its own. A tab would hide the earlier pages, and the official client pauses in those. */
  async open(url: string): Promise<Page> {
    const { targetId } = await this.send("Target.createTarget", { url, newWindow: true })
    const { sessionId } = await this.send("Target.attachToTarget", { targetId, flatten: true })
    return new Page(this, sessionId)
  }
}

export class Page {
  constructor(
    private readonly browser: Browser,
    private readonly session: string,
  ) {}

  /** The value of an expression in the page. */
  async evaluate(expression: string): Promise<any> {
    const params = { expression, awaitPromise: true, returnByValue: true }
    const { result, exceptionDetails } = await this.browser.send("Runtime.evaluate", params, this.session)
    if (exceptionDetails) throw new Error(exceptionDetails.exception?.description ?? exceptionDetails.text)
    return result.value
  }

  /** Waits until an expression is true. While the page loads, it may fail. */
  async until(expression: string): Promise<void> {
    await eventually(() => this.evaluate(`Boolean(${expression})`).catch((error) => error), expression)
  }

  async type(text: string): Promise<void> {
    await this.browser.send("Input.insertText", { text }, this.session)
  }

  async press(key: string, code: number): Promise<void> {
    const params = { key, windowsVirtualKeyCode: code, text: key === "Enter" ? "\r" : "" }
    await this.browser.send("Input.dispatchKeyEvent", { type: "keyDown", ...params }, this.session)
    await this.browser.send("Input.dispatchKeyEvent", { type: "keyUp", ...params }, this.session)
  }

  async leave(): Promise<void> {
    await this.browser.send("Page.navigate", { url: "about:blank" }, this.session)
  }

  async reload(): Promise<void> {
    await this.browser.send("Page.reload", {}, this.session)
  }
}

const TYPES: Record<string, string> = { ".html": "text/html", ".js": "text/javascript", ".mjs": "text/javascript" }

/** Serves the files of a folder. Returns the URL. */
export async function serve(t: Owner, folder: string): Promise<string> {
  const server = createServer((request, response) => {
    const path = normalize(new URL(request.url ?? "/", "http://localhost").pathname)
    try {
      const content = readFileSync(join(folder, path))
      response.writeHead(200, { "content-type": TYPES[extname(path)] ?? "application/octet-stream" }).end(content)
    } catch {
      response.writeHead(404).end()
    }
  })
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve))
  t.after(() => {
    server.closeAllConnections()
    server.close()
  })
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}
