// What the library must do on every runtime. Uses no module of Node. Each scenario gets the URL of the faulty proxy.
import { ConflictError, ursula } from "ursula-client"
import type { UrsulaChats } from "ursula-client/ai-sdk"

import { ANSWER, generate, question } from "./answer.js"

type Scenarios = Record<string, (url: string) => Promise<void>>

const plain: Scenarios = {
  async "concurrent writers reach live readers once and in order, despite faults"(url) {
    const faults = [
      { fault: "drop-after", method: "POST", skip: 8, times: 2 },
      { fault: "duplicate", method: "POST", skip: 2, times: 2 },
      { fault: "cut", method: "GET", path: "live=", bytes: 400, times: 2 },
    ]
    const response = await fetch(`${url}/_faults`, { method: "PUT", body: JSON.stringify(faults) })
    await response.text()
    expect(response.status, 200)
    const client = ursula(url)
    const tokens = Array.from({ length: 20 }, (_, n) => `熊 ${n}`)
    const runs = ["a", "b", "c", "d"].map(async (name) => {
      const stream = client.stream<string>(`runs/${name}`)
      await stream.create()
      const received = dataOf(stream.follow())
      const writer = stream.writer("agent")
      for (const token of tokens) await writer.append(token)
      await writer.finish()
      expect(await received, tokens)
    })
    await Promise.all(runs)
  },

  async "a refused append has its code"(url) {
    const stream = ursula(url).stream("refusals")
    await stream.append(1)
    const conflict = await stream.append(2, { ifMatch: "start" }).catch((error) => error)
    expect(conflict instanceof ConflictError, true)
    await stream.close()
    const refusal = await stream.append(3).catch((error) => error)
    expect([refusal.code, refusal.status], ["stream_closed", 409])
  },

  async "a worker handles its jobs"(url) {
    const client = ursula(url)
    const subscription = client.subscription("jobs")
    await subscription.create({ pattern: "jobs/*" })
    await client.stream("jobs/a").appendMany([1, 2])
    const handled: unknown[] = []
    const done = new AbortController()
    const handle = ({ data }: { data: unknown }) => {
      handled.push(data)
      if (data === 2) done.abort()
    }
    await subscription.work(handle, { signal: done.signal })
    expect(handled, [1, 2])
  },
}

/** These import their packages late, because the packages need permissions on Deno that the library must not need. */
export const withPackages: Scenarios = {
  async "an edit reaches another document"(url) {
    const { YjsProvider } = await import("ursula-client/yjs")
    const Y = await import("yjs")
    const open = () => new YjsProvider(ursula(url), "notes/shared", new Y.Doc())
    const [a, b] = [open(), open()]
    await b.loaded
    const arrived = new Promise((resolve) => b.doc.once("update", resolve))
    a.doc.getText().insert(0, "hello")
    await arrived
    expect(b.doc.getText().toString(), "hello")
    await Promise.all([a.destroy(), b.destroy()])
  },

  async "a chat stores its answer"(url) {
    const { UrsulaChats } = await import("ursula-client/ai-sdk")
    const chats = new UrsulaChats(url)
    const response = await chats.respond(question("one"), generate)
    expect(response.status, 200)
    await chats.flush()
    expect(await answerIn(chats, "one"), ANSWER)
  },
}

export const scenarios = { ...plain, ...withPackages }

export async function answerIn(chats: UrsulaChats, id: string): Promise<string | undefined> {
  const [, answer] = await chats.messages(id)
  return answer?.parts.find((part) => part.type === "text")?.text
}

/** Has more live readers than Bun has requests by default. */
export async function manyReaders(url: string): Promise<void> {
  const stream = ursula(url).stream("watched")
  const readers = Array.from({ length: 300 }, () => stream.follow()[Symbol.asyncIterator]())
  for (const token of ["stored", "live", "last"]) {
    await stream.append(token)
    const results = await Promise.all(readers.map((reader) => reader.next()))
    for (const { value } of results) expect(value?.data, token)
  }
  await Promise.all(readers.map((reader) => reader.return?.()))
}

async function dataOf(events: AsyncIterable<{ data: unknown }>): Promise<unknown[]> {
  const all = []
  for await (const { data } of events) all.push(data)
  return all
}

function expect(actual: unknown, expected: unknown): void {
  const [got, wanted] = [JSON.stringify(actual), JSON.stringify(expected)]
  if (got !== wanted) throw new Error(`expected ${wanted}, but got ${got}`)
}
