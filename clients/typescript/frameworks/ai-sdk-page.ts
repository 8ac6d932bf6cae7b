// Drives the chats of the guides in a browser, and holds back their model.
import type { Page } from "../tests/lib/browser.js"

/** The paragraphs of a page, one on each line. */
export const TEXT = `Array.from(document.querySelectorAll("p"), (p) => p.innerText + "\\n").join("")`

/** Changes of `model.mjs`, after which answer number `n` waits before its last word until the stream `gate/n` is closed. */
export function gatedModel(url: string): Record<string, string> {
  const gate = `((n, signal) => new TransformStream({ async transform(chunk, out) {
    signal.onabort = () => console.log("aborted " + n)
    if (chunk.delta === " order.") await (await fetch("${url}/v1/stream/gate/" + n + "?live=sse&offset=-1&missing=wait")).text()
    out.enqueue(chunk)
  } }))(globalThis.answers = (globalThis.answers ?? 0) + 1, call.abortSignal)`

  return {
    "doStream: async ()": "doStream: async (call)",
    "chunkDelayInMs: 300 })": `chunkDelayInMs: 1 }).pipeThrough(${gate})`,
  }
}

export async function ask(page: Page, question: string): Promise<void> {
  await page.until(`document.querySelector("input")`)
  await page.evaluate(`document.querySelector("input").focus()`)
  await page.type(question)
  await page.press("Enter")
}
