// Chats that 0.5.0 has stored and trimmed, so that only a snapshot has their history, and the forks of those.
import assert from "node:assert/strict"
import { before, suite, test } from "node:test"

import { NO_RELEASE, chatsOfRelease } from "./ai-sdk-release.js"
import { lines, question, shows, words, world } from "./ai-sdk-world.js"
import { Server, eventually, suiteOwner } from "./harness.js"
import type { Owner } from "./harness.js"

const HISTORY = ["long", "x".repeat(2000)]

suite("ai-sdk: trimmed chats of 0.5.0", { skip: NO_RELEASE }, () => {
  const owner = suiteOwner()
  let server: Server
  before(async () => void (server = await Server.start(owner)))

  /** A chat that is trimmed up to the snapshot after its first turn. */
  async function trimmed(t: Owner) {
    const chat = await world(t, server)
    const old = await chatsOfRelease(server.url)
    const ask = async (text: string, length: number) => {
      await old.respond(question(chat.id, text), () => words(length))
      await old.flush()
    }
    await ask("long", 2000)
    await chat.stream.trim("now")
    return { ...chat, ask, forkId: `${chat.id}-fork` }
  }

  test("a chat opens, and has records for all its messages once it is saved", async (t) => {
    const { id, backend, stream, open, ask } = await trimmed(t)
    await ask("needle", 1)
    const found = async () => (await backend.chats.search("needle")).filter(({ chat }) => chat === id).length
    await shows([open()], [...HISTORY, "needle", "x"])
    assert.equal(await found(), 0)

    await backend.chats.save(id)
    await stream.deleteSnapshot((await stream.info()).snapshot!)
    await shows([open()], [...HISTORY, "needle", "x"])
    assert.equal(await found(), 1)
  })

  for (const later of [[], ["two", "x"]]) {
    test(`a fork ${later.length} messages after the snapshot has the history, and keeps it without its source`, async (t) => {
      const { backend, stream, open, ask, forkId } = await trimmed(t)
      if (later.length > 0) await ask("two", 1)
      await stream.fork(`chats/${forkId}`)
      const tab = open({ id: forkId })
      await shows([tab], [...HISTORY, ...later])
      await tab.sendMessage({ text: "next" })
      await backend.chats.flush()
      await stream.delete()
      await shows([tab, open({ id: forkId })], [...HISTORY, ...later, "next", `re: next (${later.length + 3})`])
    })
  }

  test("a fork of a fork has the history, also in a page that was opened before it", async (t) => {
    const { id, stream, open, ask, forkId } = await trimmed(t)
    await ask("two", 1)
    const tab = open({ id: forkId })
    await tab.resumeStream()
    await (await stream.fork(`chats/${id}-between`)).fork(`chats/${forkId}`)
    await shows([tab], [...HISTORY, "two", "x"])
  })

  for (const loss of ["replaced", "deleted"]) {
    test(`a fork whose history was ${loss} fails until it is cleared`, async (t) => {
      const { backend, stream, open, ask, forkId } = await trimmed(t)
      if (loss === "replaced") await ask("two", 1)
      await stream.fork(`chats/${forkId}`)
      await (loss === "replaced" ? ask("three", 2000) : stream.delete())
      await assert.rejects(backend.chats.respond(question(forkId, "next"), backend.generate), /lacks its earlier messages/)
      const tab = open({ id: forkId })
      await eventually(() => /lacks its earlier messages/.test(String(tab.errors)))
      await tab.ursula.clear(forkId)
      await backend.chats.respond(question(forkId, "new"), backend.generate)
      await shows([tab], ["new", "re: new (1)"])
    })
  }

  test("a fork does not miss what a trim had removed from its source", async (t) => {
    const { id, backend, stream, ask, forkId } = await trimmed(t)
    await ask("two", 1)
    await stream.trim("now")
    await ask("three", 1)
    for (const name of [forkId, `${id}-late`]) await stream.fork(`chats/${name}`)
    assert.deepEqual(lines(await backend.chats.messages(forkId)), ["three", "x"])
    await ask("four", 2000)
    assert.deepEqual(lines(await backend.chats.messages(`${id}-late`)), ["three", "x"])
    await stream.delete()
    assert.deepEqual(lines(await backend.chats.messages(forkId)), ["three", "x"])
  })
})
