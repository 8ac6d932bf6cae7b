// An agent backend for `bench/peers`: one process writes the tokens of many runs, each run to its own stream, and follows one run.
// The scheme of the URL chooses the library. `bench/peers/backend.py` is the same in Python.
import { randomUUID } from "node:crypto"
import { createRequire } from "node:module"
import { setTimeout as sleep } from "node:timers/promises"
import { parseArgs } from "node:util"

import { ursula } from "ursula-client"

interface Token {
  type: string
  delta: string
  /** When the model has produced it. Delays count from then, so they include the wait for a busy process. */
  due: number
}

/** `append` resolves when the token is acknowledged. The clients of the peers pipeline all calls of one turn of the event loop. */
interface Store {
  writer(name: string): (token: Token) => Promise<unknown>
  follow(name: string): AsyncIterable<Token>
}

const TOKENS_PER_SECOND = 40
const WARMUP_SECONDS = 1

const text = { type: "string" } as const
const { values } = parseArgs({ options: { url: text, runs: text, seconds: text, packages: text }, strict: false })
const [url, runs, seconds] = [String(values.url), Number(values.runs), Number(values.seconds)]
const peer = createRequire(`${values.packages}/`)
const names = Array.from({ length: runs }, () => `tokens.${randomUUID()}`)

async function ours(): Promise<Store> {
  const client = ursula(url)
  for (const name of names) await client.stream(name).create()
  return {
    writer(name) {
      const writer = client.stream<Token>(name).writer("agent")
      return (token) => writer.append(token)
    },
    async *follow(name) {
      for await (const { data } of client.stream<Token>(name).follow()) yield data
    },
  }
}

async function redis(): Promise<Store> {
  const [writing, reading] = await Promise.all([1, 2].map(() => peer("redis").createClient({ url }).connect()))
  return {
    writer: (name) => (token) => writing.xAdd(name, "*", { json: JSON.stringify(token) }),
    async *follow(key) {
      for (let id = "0"; ; ) {
        for (const entry of (await reading.xRead({ key, id }, { BLOCK: 1000 }))?.[0].messages ?? []) {
          id = entry.id
          yield JSON.parse(entry.message.json)
        }
      }
    },
  }
}

async function nats(): Promise<Store> {
  const connection = await peer("nats").connect({ servers: url.replace("nats://", "").split(",") })
  const create = async () => (await connection.jetstreamManager()).streams.add({ name: "tokens", subjects: ["tokens.*"], num_replicas: 3 })
  // A new cluster refuses until it has a leader.
  for (let left = 60; !(await create().catch((error) => (left-- > 0 ? undefined : Promise.reject(error)))); ) await sleep(500)
  const jetStream = connection.jetstream({ timeout: 60_000 })
  return {
    writer: (name) => (token) => jetStream.publish(name, JSON.stringify(token)),
    async *follow(name) {
      const options = peer("nats").consumerOpts().orderedConsumer()
      for await (const message of await jetStream.subscribe(name, options)) yield message.json()
    },
  }
}

async function delaysOf(tokens: AsyncIterable<Token>, count: number): Promise<number[]> {
  const delays: number[] = []
  for await (const { due } of tokens) if (delays.push(performance.now() - due) === count) break
  return delays.slice(WARMUP_SECONDS * TOKENS_PER_SECOND).sort((a, b) => a - b)
}

async function generate(append: (token: Token) => Promise<unknown>, first: number, count: number): Promise<void> {
  let last: Promise<unknown> | undefined
  for (let n = 0; n < count; n += 1) {
    const due = first + (n * 1000) / TOKENS_PER_SECOND
    if (due > performance.now()) await sleep(due - performance.now())

    // A timer of Node can fire a millisecond early, which must not shorten the delay.
    const produced = Math.min(due, performance.now())
    last = append({ type: "text-delta", delta: " word", due: produced })
  }
  await last
}

const store = await (url.startsWith("redis") ? redis() : url.startsWith("nats") ? nats() : ours())
const count = (WARMUP_SECONDS + seconds) * TOKENS_PER_SECOND
const reading = delaysOf(store.follow(names[0]!), count)
const [began, before] = [performance.now() + 200, process.cpuUsage()]
await Promise.all(names.map((name, n) => generate(store.writer(name), began + ((n / runs) * 1000) / TOKENS_PER_SECOND, count)))
const [took, { user, system }, delays] = [performance.now() - began, process.cpuUsage(before), await reading]
const at = (share: number) => delays[Math.floor(delays.length * share)]
const figures = { tokens_per_s: (runs * count * 1000) / took, client_cpu_us_per_token: (user + system) / (runs * count) }
console.log(JSON.stringify({ ...figures, p50_ms: at(0.5), p99_ms: at(0.99) }))
process.exit(0)
