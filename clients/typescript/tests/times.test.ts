// Times that may lie among trimmed messages.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { Message, Stream, Ursula } from "ursula-client"
import * as find from "ursula-client/find"

import { Server, clientOf, eventually, freshName, suiteOwner } from "./lib/processes.js"

const GONE = { code: "offset_gone" }

/** The data of each message, with a `!` after a trim. */
async function marks(events: AsyncIterable<Message<number>>): Promise<string[]> {
  const found: string[] = []
  for await (const { data, afterTrim } of events) found.push(afterTrim ? `${data}!` : `${data}`)
  return found
}

/** Appends a message, and waits until the server gives later times. Returns the time of the message. */
async function appendAlone(stream: Stream<number>, data: number): Promise<Date> {
  await stream.append(data)
  const [message] = await find.last(stream, 1)
  const time = message!.time!

  await eventually(async () => (await stream.timers()).now > time)
  return time
}

suite("trimmed times", () => {
  const owner = suiteOwner()
  let server: Server
  let u: Ursula

  before(async () => {
    server = await Server.start(owner)
    u = clientOf(server)
  })

  test("messages with the same time share no date", async () => {
    const source = u.stream<number>(freshName())
    await source.appendMany([1, 2])

    const [first, second] = await source.read()
    assert.deepEqual(first!.time, second!.time)
    assert.notEqual(first!.time, second!.time)
  })

  /** A stream of 1, 2, 3 and 4, each of another millisecond. The first two are trimmed. */
  async function trimmedStream() {
    const source = u.stream<number>(freshName())
    const trimmed = await appendAlone(source, 1)
    const second = await appendAlone(source, 2)
    const third = await appendAlone(source, 3)
    const fourth = await appendAlone(source, 4)
    await source.trim(second)

    return { source, trimmed, third, fourth }
  }

  /** A client that runs `action` before it opens an event stream. */
  function clientWith(action: () => Promise<unknown>): Ursula {
    return clientOf(server, {
      fetch: async (url, init) => {
        if (String(url).includes("live=sse")) await action()
        return fetch(url, init)
      },
    })
  }

  test("a read from a trimmed time marks its first message", async () => {
    const { source, trimmed: from } = await trimmedStream()

    assert.deepEqual(await marks(source.read({ from })), ["3!", "4"])
    assert.deepEqual(await marks(find.read(source, { from, where: ">3" })), ["4!"])
  })

  test("a follower from a trimmed time marks its first message", async () => {
    const { source, trimmed: from } = await trimmedStream()
    await source.close()

    assert.deepEqual(await marks(source.follow({ from })), ["3!", "4"])
    assert.deepEqual(await marks(find.follow(source, { from, where: ">3" })), ["4!"])
  })

  test("a follower from a time marks the next message if all earlier ones are trimmed", async () => {
    const { source, trimmed: from } = await trimmedStream()
    await source.trim("now")
    let appended: Promise<string> | undefined
    const client = clientWith(() => (appended ??= source.append(5).then(() => source.close())))

    assert.deepEqual(await marks(client.stream<number>(source.name).follow({ from })), ["5!"])
  })

  test("a follower from a time waits for a missing stream", async () => {
    const source = u.stream<number>(freshName())
    const client = clientWith(() => source.create({ messages: [1, 2], closed: true }))

    assert.deepEqual(await marks(client.stream<number>(source.name).follow({ from: new Date(0) })), ["1", "2"])
  })

  test("a reader from a later time marks nothing", async () => {
    const { source, fourth: from } = await trimmedStream()
    await source.close()

    assert.deepEqual(await marks(source.read({ from })), ["4"])
    assert.deepEqual(await marks(source.follow({ from })), ["4"])
    assert.deepEqual(await marks(find.read(source, { from, where: ">3" })), ["4"])
  })

  test("a time before a whole stream is its start", async () => {
    const whole = u.stream<number>(freshName())
    await whole.append(1)
    await whole.trim("start")

    const fork = await whole.fork(freshName(), new Date(0))

    assert.deepEqual(await marks(whole.read({ from: new Date(0) })), ["1"])
    assert.deepEqual(await fork.read(), [])
  })

  test("a fork at a trimmed time is refused", async () => {
    const { source, trimmed } = await trimmedStream()
    const fork = u.stream(freshName())

    await assert.rejects(source.fork(fork.name, trimmed), GONE)
    await assert.rejects(fork.info(), { code: "stream_not_found" })
  })

  test("a fork at a time is refused if all messages are trimmed", async () => {
    const { source, trimmed } = await trimmedStream()
    await source.trim("now")

    await assert.rejects(source.fork(freshName(), trimmed), GONE)
  })

  test("a fork at a later time has the messages up to it", async () => {
    const { source, third } = await trimmedStream()

    const fork = await source.fork(freshName(), third)

    assert.deepEqual(await marks(fork.read()), ["3!"])
  })

  test("a trim at a trimmed time changes nothing", async () => {
    const { source, trimmed } = await trimmedStream()

    await source.trim(trimmed)

    assert.deepEqual(await marks(source.read()), ["3!", "4"])
  })
})
