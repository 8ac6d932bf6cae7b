// What the client tells a program that has chosen the wrong bucket or the wrong type.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import { ursula } from "ursula-client"
import { follow } from "ursula-client/find"

import { Proxy, Server, clientOf, eventually, freshName, suiteOwner } from "./lib/processes.js"

suite("advice", () => {
  const owner = suiteOwner()
  let server: Server

  before(async () => {
    server = await Server.start(owner)
  })

  /** A new bucket with the stream `hello`. */
  async function bucketWithHello(): Promise<string> {
    const bucket = freshName("demo").replace("/", "-")
    await fetch(`${server.url}/${bucket}`, { method: "PUT" })
    await fetch(`${server.url}/${bucket}/hello`, { method: "PUT" })
    return bucket
  }

  test("a waiting reader passes on the hint of the server, and keeps waiting", async (t) => {
    const bucket = await bucketWithHello()
    const proxy = await Proxy.start(t, server.url, "/streams")
    const warn = t.mock.method(console, "warn", () => {})
    const hints = () => warn.mock.calls.map((call) => String(call.arguments[0])).filter((text) => text.includes(bucket))
    const events = follow(ursula(`${proxy.url}/streams`).stream(`${bucket}/hello`), { from: "now", contains: "default" })
    const first = events.next()

    await eventually(() => hints().length > 0)
    await clientOf(server).stream(`${bucket}/hello`).append("in the default bucket")
    assert.equal((await first).value?.data, "in the default bucket")
    await events.return()

    assert.match(hints()[0]!, new RegExp(`^ursula: still waiting .* the bucket ${bucket} has a stream "hello"`))
    assert.deepEqual((await proxy.report()).requests.filter(({ method }) => method !== "GET"), [])
  })

  test("a reader warns of one hint only, whatever its connections repeat", async (t) => {
    const warn = t.mock.method(console, "warn", () => {})
    const bodies = [":hint=first\n:hint=again\n", ":hint=later\n", 'event: control\ndata: {"streamClosed":true}\n\n']
    const fetch = async () => new Response(bodies.shift(), { headers: { "content-type": "text/event-stream" } })

    assert.deepEqual(await Array.fromAsync(ursula("http://127.0.0.1", { fetch }).stream("demo/hello").follow()), [])
    assert.deepEqual(warn.mock.calls.flatMap((call) => call.arguments), ["ursula: first"])
  })

  test("a read names the other bucket and the option, without another request", async (t) => {
    const bucket = await bucketWithHello()
    const proxy = await Proxy.start(t, server.url)
    const advice = new RegExp(`the bucket ${bucket} has a stream "hello".* its option \`bucket\` chooses another$`)

    await assert.rejects(async () => clientOf(proxy).stream(`${bucket}/hello`).read(), { code: "stream_not_found", message: advice })
    assert.equal((await proxy.report()).requests.length, 1)
    await assert.rejects(async () => clientOf(server).stream("other").read(), { message: /\/other; the client looked in the bucket default/ })
    await assert.rejects(async () => ursula(server.url, { bucket }).stream("other").read(), { message: /\/other$/ })
  })

  test("a position in place of the options is refused", async () => {
    const client = clientOf(server)
    const stream = client.stream(freshName())
    await stream.append(1)
    const [event] = await stream.read()

    for (const given of ["now", event!.next, event, 2, new Date(), { start: "now" }, { offset: event!.next }] as never[]) {
      const calls = [
        () => stream.read(given),
        () => stream.follow(given).next(),
        () => client.follow(given).next(),
        () => follow(stream, given).next(),
      ]
      for (const call of calls) await assert.rejects(async () => call(), { name: "TypeError", message: /the option `from`/ })
    }
  })

  test("a position of another type says what a position is", async () => {
    const client = clientOf(server)
    const stream = client.stream(freshName())
    await stream.append(1)

    for (const position of [1000, null, true, {}, ["start"]] as never[]) {
      const calls = [
        () => stream.read({ from: position }),
        () => stream.read({ to: position }),
        () => stream.follow({ from: position }).next(),
        () => client.follow({ from: position }).next(),
        () => stream.state(() => 0, 0).at(position),
        () => stream.fork(freshName(), position),
        () => stream.trim(position),
        () => stream.snapshot(position),
      ]
      for (const call of calls) await assert.rejects(async () => call(), { name: "TypeError", message: /^a position is an offset/ })
    }
  })

  test("the option `bucket` belongs to the client, and must be a name", async () => {
    const bucket = await bucketWithHello()
    assert.equal((await ursula(server.url, { bucket }).stream("hello").info()).type, "application/octet-stream")

    assert.throws(() => ursula(server.url).stream("hello", { bucket } as object), /option of the client/)
    assert.throws(() => ursula(`${server.url}/v1/stream`, { bucket }), { code: "invalid_address" })
    for (const name of ["", "..", "a/b", "a?b", null]) {
      assert.throws(() => ursula(server.url, { bucket: name as string }), { code: "invalid_address" })
    }
  })

  test("a mismatch of types names the option and its value", async () => {
    const name = freshName()
    await clientOf(server).stream(name, { type: "text/plain" }).create()
    const stream = clientOf(server).stream(name)
    const message = /^(?!.*send this).*pass \{ type: "text\/plain" \} to stream\(\)$/

    await assert.rejects(stream.append(1), { code: "content_type_mismatch", message })
    await assert.rejects(stream.writer().append(1), { code: "content_type_mismatch", message })
    await assert.rejects(stream.fork(freshName(), undefined, { messages: [1] }), { code: "fork_content_type_mismatch", message })
    await assert.rejects(stream.create({}), { code: "stream_exists", message })
  })
})
