// Two copies of the package share one client, whose process sleeps for ten minutes at random while its connections die silently.
// No call may fail. URSULA_SEEDS sets the number of seeds, URSULA_SEED picks one. A seed fixes the steps, but not the timing.
import assert from "node:assert/strict"
import { test } from "node:test"
import type { TestContext } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"

import * as own from "ursula-client"
import * as find from "ursula-client/find"

import { generator, seedsOf } from "./lib/chance.js"
import { Clock } from "./lib/clock.js"
import { copy } from "./lib/copy.js"
import { History } from "./lib/history.js"
import type { Call } from "./lib/history.js"
import { PATIENCE_MS, Relay, Server, freshName } from "./lib/processes.js"

const STEPS = 40
const SLEEP_MS = 600_000
const END = -1
const COPIES = [{ ...own, ...find }, copy]

async function run(t: TestContext, seed: number, server: Server): Promise<void> {
  const random = generator(seed)
  const either = () => COPIES[random(2)]!
  // The timeouts of requests fire only in a freeze, so they hide no wait on a dead connection.
  const clock = new Clock(t, 20_000)
  let isDown = false
  const relay = await Relay.start(t, server, { refuses: () => isDown })

  const client = either().ursula(relay.url, seed % 2 ? {} : { fetch })
  const name = freshName("sleep")
  const direct = own.ursula(server.url).stream<number>(name)
  const handle = () => client.stream<number>(name)
  await handle().create()

  const calls: Call[] = []
  const pending: Promise<unknown>[] = []
  const start = (operation: Promise<unknown>) => {
    operation.catch(() => {})
    pending.push(operation)
  }
  const call = (source: string, send: (message: number) => Promise<string>, ifMatch?: string) => {
    const made: Call = { source, messages: [calls.length], ifMatch }
    const { ConflictError } = either()
    calls.push(made)
    start(
      send(made.messages[0]!).then(
        (next) => Object.assign(made, { next, outcome: "stored" }),
        (error) => (error instanceof ConflictError ? Object.assign(made, { tail: error.tail, outcome: "refused" }) : Promise.reject(error)),
      ),
    )
  }

  const collect = async (events: AsyncIterable<{ data?: unknown }>) => {
    const seen = []
    for await (const { data } of events) {
      seen.push(data)
      if (data === END) break
    }
    return seen
  }
  const readers = [handle().follow(), either().follow(handle(), { where: ">-2" }), either().follow(client, { streams: [name], from: "start" })]
  const reading = Promise.all(readers.map(collect))
  reading.catch(() => {})

  const writers = [handle().writer("named"), handle().writer()]
  const patched: Record<string, true> = {}
  const write = (n: number) => call(`writer ${n}`, (message) => writers[n]!.append(message))
  const append = () => call("handles", (message) => handle().append(message))
  const steps = [
    append,
    append,
    () => write(0),
    () => write(1),
    async () => {
      const { next } = await direct.info()
      call("handles", (message) => handle().append(message, { ifMatch: next }), next)
    },
    () => {
      const patch = { [`after-${calls.length}`]: true as const }
      Object.assign(patched, patch)
      start(either().updateAttributes(handle(), patch))
    },
    () => (isDown = random(3) === 0),
    async () => {
      if (random(2) === 0) return
      relay.silence()
      clock[random(2) === 0 ? "freeze" : "suspend"](SLEEP_MS)
    },
  ]
  for (let n = 0; n < STEPS; n += 1) {
    await steps[random(steps.length)]!()
    await sleep(random(15))
  }

  isDown = false
  await Promise.all(pending)
  await handle().append(END)

  const history = new History(direct.url)
  await history.capture()
  history.checkCalls(calls)
  for (const seen of await reading) assert.deepEqual(seen, history.current.map(({ data }) => data))
  assert.deepEqual((await find.attributes(direct)).attributes, patched)
}

test("sleep and a second copy lose, repeat and reorder nothing", async (t) => {
  const server = await Server.start(t)
  for (const seed of seedsOf(8)) await t.test(`URSULA_SEED=${seed}`, { timeout: PATIENCE_MS }, (t) => run(t, seed, server))
})
