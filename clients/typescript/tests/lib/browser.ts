// Pages in a headless Chromium. Tests are skipped if there is none on PATH.
import { readFileSync } from "node:fs"
import { createRequire } from "node:module"
import { extname, join, normalize } from "node:path"

import { launchBrowser } from "../../../testing/node/kit.mts"
import { PATIENCE_MS, eventually, serve as serveScripted, shared } from "./processes.js"
import type { Owner } from "./processes.js"

export { CHROMIUM } from "../../../testing/node/kit.mts"

/** One profile, whose pages share their storage and their connections. */
export class Browser {
  private constructor(readonly context: any) {}

  static async start(t: Owner): Promise<Browser> {
    // It is installed with the packages of the guides, so that an install of the library from Git does not download it.
    const { chromium } = createRequire(join(shared, "../typescript/guides/"))("playwright-core")
    const context = await (await launchBrowser(t, chromium)).newContext()
    context.setDefaultTimeout(PATIENCE_MS)
    return new Browser(context)
  }

  async open(url: string): Promise<Page> {
    const page = await this.context.newPage()
    await page.goto(url, { waitUntil: "commit" })
    return new Page(page)
  }
}

export class Page {
  #session: Promise<any> | undefined

  /** `page` is that of Playwright. */
  constructor(readonly page: any) {}

  /** Sends a command of the DevTools protocol. */
  async command(name: string, parameters: object = {}): Promise<void> {
    this.#session ??= this.page.context().newCDPSession(this.page)
    await (await this.#session).send(name, parameters)
  }

  /** The value of an expression in the page. */
  evaluate(expression: string): Promise<any> {
    return this.page.evaluate(expression)
  }

  /** Waits until an expression is true. While the page loads, it may fail. */
  async until(expression: string): Promise<void> {
    await eventually(() => this.evaluate(`Boolean(${expression})`).catch((error) => error), expression)
  }

  async type(text: string): Promise<void> {
    await this.page.keyboard.insertText(text)
  }

  async press(key: string): Promise<void> {
    await this.page.keyboard.press(key)
  }

  async leave(): Promise<void> {
    await this.page.goto("about:blank")
  }

  async reload(): Promise<void> {
    await this.page.reload({ waitUntil: "commit" })
  }
}

const TYPES: Record<string, string> = { ".css": "text/css", ".html": "text/html", ".js": "text/javascript", ".mjs": "text/javascript" }

/** Serves the files of a folder. Returns the URL. */
export function serve(t: Owner, folder: string): Promise<string> {
  return serveScripted(t, (request, response) => {
    const path = normalize(new URL(request.url ?? "/", "http://localhost").pathname)
    try {
      const content = readFileSync(join(folder, path))
      response.writeHead(200, { "content-type": TYPES[extname(path)] ?? "application/octet-stream" }).end(content)
    } catch {
      response.writeHead(404).end()
    }
  })
}
