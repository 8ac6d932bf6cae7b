// The session store without the SDK's program: the SDK's conformance suite, a model, faults and limits.
import assert from "node:assert/strict"
import { describe, test } from "node:test"
import type { TestContext } from "node:test"

import { foldSessionSummary } from "@anthropic-ai/claude-agent-sdk"
import type { SessionKey, SessionStore, SessionStoreEntry } from "@anthropic-ai/claude-agent-sdk"
import { runSessionStoreConformance } from "@anthropic-ai/claude-agent-sdk/testing"
import { ursula } from "ursula-client"
import { UrsulaSessionStore } from "ursula-client/claude"
import { attributes, updateAttributes } from "ursula-client/find"

import { Program, Proxy, Server, eventually, freshName, generator, seedsOf, suiteOwner } from "./harness.js"
import type { Fault } from "./harness.js"

const suite = suiteOwner()
const server = await Server.start(suite)
const proxy = await Proxy.start(suite, server.url)
const client = ursula(server.url)

const KEY = { projectKey: "p", sessionId: "s" }
const IDS = ["plain", "a/b", "state", "..", "%2F é", "long".repeat(100)]
const REFUSED = { fault: "status", status: 403, method: "POST", body: { error: { code: "forbidden", message: "forbidden", retry: "no" } } }
/** The append is stored, and the client gives up without knowing it. */
const IN_DOUBT = [{ fault: "drop-after", method: "POST" }, REFUSED]

/** An entry for each character. `-` has no `uuid`. */
function entries(uuids: string, fields = {}): SessionStoreEntry[] {
  return Array.from(uuids, (uuid) => ({ type: "x", ...fields, ...(uuid !== "-" && { uuid }) }))
}

function world(t: TestContext) {
  const prefix = `${freshName()}/`
  const main = client.stream(`${prefix}p/s`)
  const errors = t.mock.method(console, "error", () => {}).mock
  t.after(() => proxy.fail())
  const open = (attributes = {}, partial?: boolean) => new UrsulaSessionStore(proxy.url, { prefix, attributes, partial })
  return { main, errors, open, store: open(), stored: async () => (await main.read()).map((event) => event.data) }
}

describe("the conformance suite of the SDK", () => {
  // The suite skips the contracts of a missing method, which this type does not allow.
  const make = (): Required<SessionStore> => new UrsulaSessionStore(server.url, { prefix: `${freshName()}/` })
  runSessionStoreConformance(make, { test })
})

for (const seed of seedsOf(3)) {
  test(`agrees with a model, seed ${seed}`, async (t) => {
    const { open } = world(t)
    const below = generator(seed)
    const pick = <T>(values: T[]) => values[below(values.length)] as T
    const [stores, sessions, subpaths] = [[open(), open()], [pick(IDS), pick(IDS)], [undefined, undefined, pick(IDS)]]
    let model: (SessionKey & { stored: SessionStoreEntry[] })[] = []
    for (let step = 0; step < 80; step++) {
      const [store, key, action] = [pick(stores), { projectKey: "p", sessionId: pick(sessions), subpath: pick(subpaths) }, below(10)]
      const ofSession = model.filter((one) => one.sessionId === key.sessionId)
      let ofKey = ofSession.find((one) => one.subpath === key.subpath)
      if (action < 6) {
        const batch = entries(Array.from({ length: 1 + below(3) }, () => pick([..."---abcdef"])).join(""), { customTitle: `${step}\ud83d` })
        await proxy.fail(...pick<Fault[]>([[], [], [REFUSED], IN_DOUBT, [{ fault: "duplicate" }], [{ fault: "drop-after" }]]))
        await store.append(key, batch).catch(pick([() => store.append(key, batch), () => store.flush()]))
        await proxy.fail()
        if (!ofKey) model.push((ofKey = { ...key, stored: [] }))
        for (const entry of batch) if (!entry.uuid || !ofKey.stored.some(({ uuid }) => uuid === entry.uuid)) ofKey.stored.push(entry)
      } else if (action === 6) {
        await store.delete(key)
        model = model.filter((one) => (key.subpath ? one !== ofKey : !ofSession.includes(one)))
      } else {
        assert.deepEqual(await store.load(key), ofKey?.stored ?? null)
        assert.deepEqual(await store.listSubkeys(key), ofSession.flatMap((one) => one.subpath ?? []))
        const folded = model.filter((one) => !one.subpath).map((one) => foldSessionSummary(undefined, one, one.stored))
        const [actual, expected] = [await store.listSessionSummaries("p"), folded].map((all) => all.map((one) => [one.sessionId, one.data]))
        assert.deepEqual(Object.fromEntries(actual!), Object.fromEntries(expected!))
      }
    }
  })
}

test("concurrent stores keep each uuid once and in order", async (t) => {
  const { open, stored } = world(t)
  const stores = [open(), open(), open()]
  await Promise.all(Array.from("abcdefghij").flatMap((uuid) => stores.map((store) => store.append(KEY, entries(uuid)))))
  assert.deepEqual(await stored(), entries("abcdefghij"))
})

test("a failed batch is logged and never overtaken", async (t) => {
  const { store, stored, errors } = world(t)
  await proxy.fail({ ...REFUSED, times: 100 })
  for (const uuids of ["a-", "a-", "b"]) await assert.rejects(store.append(KEY, entries(uuids)), { code: "forbidden" })
  assert.deepEqual(errors.calls.map((call) => /\d+ entries/.exec(call.arguments[0])?.[0]), ["2 entries", "3 entries"])
  await assert.rejects(store.flush(), { code: "forbidden" })
  await assert.rejects(store.load(KEY), { code: "forbidden" })
  await proxy.fail()
  await store.append(KEY, entries("c"))
  assert.deepEqual(await stored(), entries("a-bc"))
})

test("the retry of an append with an unknown outcome adds nothing", async (t) => {
  const { store, open, stored } = world(t)
  await store.append(KEY, entries("a"))
  await proxy.fail(...IN_DOUBT)
  await assert.rejects(store.append(KEY, entries("-b")))
  await open().append(KEY, entries("c"))
  await store.append(KEY, entries("-b"))
  assert.deepEqual(await stored(), entries("a-bc"))
})

test("a full backlog ends the transcript instead of leaving a gap", async (t) => {
  const { store, stored } = world(t)
  await store.append(KEY, entries("a"))
  await proxy.fail(REFUSED)
  await assert.rejects(store.append(KEY, entries("-".repeat(65), { text: "x".repeat(1 << 20) })))
  await assert.rejects(store.append(KEY, entries("c")), /are lost/)
  await assert.rejects(store.flush(), /are lost/)
  assert.deepEqual(await store.load(KEY), entries("a"))
  await store.append(KEY, entries("d"))
  assert.deepEqual(await stored(), entries("ad"))
})

test("an entry that can never be stored fails flush and leaves no gap", async (t) => {
  const { open, errors } = world(t)
  const cycle: unknown[] = []
  cycle.push(cycle)
  const deep = JSON.parse("[".repeat(127) + "]".repeat(127))
  for (const [sessionId, value] of Object.entries({ bigint: 1n, cycle, deep, large: "x".repeat(64 << 20) })) {
    const [store, key] = [open(), { ...KEY, sessionId }]
    await store.append(key, entries("a"))
    errors.resetCalls()
    await assert.rejects(store.append(key, [...entries("b", { value }), ...entries("c")]))
    assert.equal(errors.callCount(), 1, sessionId)
    await assert.rejects(store.append(key, entries("d")))
    await assert.rejects(store.flush())
    assert.deepEqual(await open().load(key), entries("a"))
    await store.delete(key)
    await store.flush()
  }
})

test("stores a batch that is larger than an append", async (t) => {
  const { store } = world(t)
  await store.append(KEY, entries("abcdef", { text: "x".repeat(3 << 20) }))
  assert.equal((await store.load(KEY))?.map((entry) => entry.uuid).join(""), "abcdef")
})

test("an append and a list read no entries", async (t) => {
  const { store } = world(t)
  await store.append(KEY, entries("a"))
  await store.append(KEY, entries("b"))
  await store.listSessionSummaries("p")
  assert.deepEqual((await proxy.report()).requests.slice(-4).map(({ method }) => method), ["PATCH", "POST", "PATCH", "GET"])
})

test("a trimmed session takes entries, but is loaded only on request", async (t) => {
  const { open, main } = world(t)
  const refused = { code: "offset_gone", message: /`partial: true`/ }
  await open().append(KEY, entries("a"))
  await main.trim("now")
  await assert.rejects(open().load(KEY), refused)

  await open().append(KEY, entries("b"))
  await assert.rejects(open().load(KEY), refused)
  assert.deepEqual(await open({}, true).load(KEY), entries("b"))
})

test("a warning is not repeated for each turn", async (t) => {
  const { store } = world(t)
  const warnings = t.mock.method(console, "warn", () => {}).mock
  await store.append(KEY, entries("a"))
  await proxy.fail({ ...REFUSED, method: "PATCH", times: 100 })
  for (const uuid of "bcd") {
    await store.append(KEY, entries(uuid))
    await store.load(KEY)
  }
  assert.deepEqual(warnings.calls.map((call) => /attributes/.exec(call.arguments[0])?.[0]), ["attributes"])
})

test("a trim skips no stored entry, whatever snapshot the stream has", async (t) => {
  const { open, main } = world(t)
  await open().append(KEY, entries("a"))
  const { next } = await main.info()
  await open().append(KEY, entries("b"))
  await main.publish((await main.info()).next, {} as never)
  await main.trim(next)

  assert.deepEqual(await open({}, true).load(KEY), entries("b"))
})

test("a program that ends with entries that are not stored exits with 1, unless flush has thrown", async (t) => {
  const prefix = `${freshName()}/`
  await ursula(server.url).stream(`${prefix}p/s`).create({ closed: true })
  const code = `const store = new (await import("ursula-client/claude")).UrsulaSessionStore("${server.url}", { prefix: "${prefix}" })
    await store.append({ projectKey: "p", sessionId: "s" }, [{ type: "user" }]).catch(() => {})`
  const statusOf = (rest: string) => new Program(t, ["--input-type=module", "-e", `${code}\n${rest}`]).ended

  assert.deepEqual([await statusOf(""), await statusOf("await store.flush().catch(() => {})")], [1, 0])
})

test("attributes follow the entries and keep a changed title", async (t) => {
  const { open, main } = world(t)
  const steps: [SessionStoreEntry, string][] = [
    [{ type: "user", message: { content: [{ type: "text", text: "two\nlines" }] } }, "running"],
    [{ type: "assistant", isApiErrorMessage: true }, "failed"],
    [{ type: "user", message: { content: "[Request interrupted by user]" } }, "stopped"],
    [{ type: "user", message: { content: "<command-name>/cost</command-name>" } }, "stopped"],
  ]
  let title = "two lines"
  for (const [entry, status] of steps) {
    await open({ user: "ada" }).append(KEY, [entry])
    const found = (await attributes(main)).attributes
    assert.deepEqual([found.title, found.status, found.user], [title, status, "ada"])
    await updateAttributes(main, { title: (title = "renamed") })
  }
})

test("an append that waits holds up neither the event loop nor another session", async (t) => {
  const prefix = `${freshName()}/`
  let release: (() => void) | undefined
  const gated: typeof fetch = async (url, init) => {
    if (!release && init?.method === "POST") await new Promise<void>((resolve) => (release = resolve))
    return fetch(url, init)
  }
  t.after(() => release?.())
  const store = new UrsulaSessionStore(ursula(server.url, { fetch: gated }), { prefix })
  const waiting = store.append(KEY, entries("a"))
  await eventually(() => release !== undefined)
  await store.append({ ...KEY, sessionId: "other" }, entries("b"))
  assert.deepEqual((await store.listSessions("p")).map((one) => one.sessionId), ["other"])
  release?.()
  await waiting
  assert.deepEqual(await store.load(KEY), entries("a"))
})
