// A client whose responses a test scripts, with a clock that only the test advances.
import type { TestContext } from "node:test"
import { setImmediate as settle } from "node:timers/promises"

import { ursula } from "ursula-client"
import type { ClientOptions } from "ursula-client"

import { refusal } from "./chance.js"
import { Clock } from "./clock.js"

export const TAIL = "0000000000000000_0000000000000009"
export const success = (status = 200) => new Response(null, { status, headers: { "stream-next-offset": TAIL } })
export const refused = (code: string) =>
  Response.json(refusal(code, "later"), { status: 503, headers: { "retry-after": "1" } })

export function eventStream(text: string): Response {
  const body = new ReadableStream({ start: (controller) => controller.enqueue(new TextEncoder().encode(text)) })
  return new Response(body, { headers: { "content-type": "text/event-stream" } })
}

export function stage(t: TestContext, options: ClientOptions = {}) {
  t.mock.method(performance, "now", () => 0)
  t.mock.method(Date, "now", () => 0)
  const clock = new Clock(t, 0)
  const requests: { url: string; signal: AbortSignal; answer(response: Response): void }[] = []
  const pauses: number[] = []
  const client = ursula("http://127.0.0.1", {
    fetch: (url, init) => new Promise((answer) => requests.push({ url: String(url), signal: init!.signal!, answer })),
    onRetry: (_, ms) => pauses.push(ms),
    ...options,
  })
  const pass = async (ms: number) => {
    for (let left = ms; left > 0; left -= 25) {
      await settle()
      clock.advance(25)
    }
    await settle()
  }
  return { client, run: client.stream("a"), requests, pauses, clock, pass }
}
