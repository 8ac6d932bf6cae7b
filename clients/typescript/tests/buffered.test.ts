// Readers with a `fetch` that has no stream for the body, and resolves only when the response is complete.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import type { Ursula } from "ursula-client"
import { follow } from "ursula-client/find"
import { YjsProvider } from "ursula-client/yjs"
import * as Y from "yjs"

import { Server, bufferedFetch, clientOf, eventually, freshName, suiteOwner } from "./lib/processes.js"

for (const body of [undefined, null]) {
  suite(`a fetch whose responses have the body ${body}`, { concurrency: true }, () => {
    const owner = suiteOwner()
    let server: Server
    let u: Ursula

    before(async () => {
      server = await Server.start(owner)
      u = clientOf(server)
    })

    /** A client that has had no response yet, and the statuses that it gets. */
    function phone(statuses: number[] = []): Ursula {
      return clientOf(server, { fetch: bufferedFetch(body, statuses) })
    }

    test("reads messages, states, snapshots and lists", async () => {
      const name = freshName()
      await u.stream<number, number>(name).publish(await u.stream(name).appendMany([1, 2]), 3)
      const numbers = phone().stream<number, number>(name)

      assert.deepEqual((await numbers.read()).map(({ data }) => data), [1, 2])
      assert.equal(await numbers.state((sum, n) => sum + n, 0).now(), 3)
      assert.equal((await numbers.snapshot())?.data, 3)
      assert.ok((await phone().list(name)).includes(name))
    })

    test("follows a stream with a filter until it is closed", async () => {
      const numbers = u.stream<number>(freshName())
      await numbers.appendMany([1, 2])
      const events = follow(phone().stream(numbers.name), { where: ">1" })
      assert.equal((await events.next()).value?.data, 2)

      const next = events.next()
      await numbers.appendMany([0, 3])
      assert.equal((await next).value?.data, 3)

      await numbers.close()
      assert.equal((await events.next()).done, true)
    })

    for (const from of ["start", "now"]) {
      test(`waits for a missing stream from ${from}`, async () => {
        const [name, statuses] = [freshName(), [] as number[]]
        const events = phone(statuses).stream(name).follow({ from })
        const first = events.next()
        await eventually(() => statuses.includes(404))

        await u.stream(name).appendMany([1, 2])
        assert.equal((await first).value?.data, 1)
        await events.return()
      })
    }

    test("follows the messages of many streams, and refuses their changes", async () => {
      const prefix = `${freshName()}/`
      await u.stream(`${prefix}a`).append(1)
      const events = phone().follow({ prefix, from: "start" })
      assert.equal((await events.next()).value?.data, 1)

      await u.stream(`${prefix}b`).append(2)
      assert.equal((await events.next()).value?.data, 2)
      await events.return()

      await assert.rejects(phone().follow({ prefix, changes: true }).next(), { code: "buffered_fetch" })
    })

    test("opens a document, and learns of edits and of its deletion", async (t) => {
      const name = freshName()
      const open = (client: Ursula) => {
        const provider = new YjsProvider(client, name, new Y.Doc())
        t.after(() => provider.destroy())
        return provider
      }
      const author = open(u)
      author.doc.getText().insert(0, "a")
      await author.flush()

      const reader = open(phone())
      await reader.loaded
      assert.equal(reader.doc.getText().toString(), "a")

      for (const text of ["ab", "abb"]) {
        author.doc.getText().insert(1, "b")
        await eventually(() => reader.doc.getText().toString() === text)
      }

      await u.stream(name).delete()
      await eventually(() => reader.status === "failed")
    })
  })
}
