// What all modules do alike: the shared vectors of attributes and ids, conversations that stay apart, and large changes.
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { suite, test } from "node:test"

import { Chat } from "@ai-sdk/react"
import { ursula } from "ursula-client"
import type { Ursula } from "ursula-client"
import { UrsulaAgent } from "ursula-client/ag-ui"
import { UrsulaChatTransport, UrsulaChats } from "ursula-client/ai-sdk"
import { UrsulaSessionStore } from "ursula-client/claude"
import { attributes, updateAttributes } from "ursula-client/find"

import { Scripted } from "./ag-ui-script.js"
import { lines, words } from "./ai-sdk-world.js"
import { Key, Server, freshName, generator, seedsOf, suiteOwner, vectors } from "./harness.js"

const server = await Server.start(suiteOwner())
const client = ursula(server.url)

/** 17 MiB in UTF-8, with characters that JSON escapes. */
const LARGE = `${"日本語".repeat(100)}"\\🐻\n`.repeat(19_700)

/** One object of a module. An id is anything that a program may pass. */
interface Store {
  /** Stores a question and a complete answer. */
  turn(id: any, text: string): Promise<unknown>
  /** The stored questions. */
  questions(id: any): Promise<unknown[]>
  clear(id: any): Promise<unknown>
}

interface Module {
  framework: string
  /** What follows the prefix in the name of a stream, before the id. */
  folder?: string
  /** The attributes that only this module maintains. */
  maintained?: string[]
  /** Whether `clear` deletes the stream. */
  deletes?: boolean
  open(client: Ursula, options: { prefix: string; attributes?: Record<string, unknown> }): Store
}

/** Remembers an object for each id. */
function byId<T>(make: (id: any) => T): (id: unknown) => T {
  const made = new Map<unknown, T>()
  return (id) => made.get(id) ?? made.set(id, make(id)).get(id)!
}

const MODULES: Module[] = [
  {
    framework: "ag-ui",
    maintained: ["run"],
    open(client, options) {
      const agent = new Scripted(({ threadId, runId }) => ["RUN_STARTED", "RUN_FINISHED"].map((type) => ({ type, threadId, runId })))
      const thread = byId((threadId) => new UrsulaAgent(client, { ...options, agent, threadId }))
      return {
        turn: async (id, content) => {
          thread(id).addMessage({ id: randomUUID(), role: "user", content })
          await thread(id).runAgent()
        },
        clear: async (id) => thread(id).clear(),
        async questions(threadId) {
          const reader = new UrsulaAgent(client, { ...options, agent, threadId })
          await reader.connectAgent()
          return reader.messages.filter(({ role }) => role === "user").map(({ content }) => content)
        },
      }
    },
  },
  {
    framework: "ai-sdk",
    maintained: ["run"],
    open(client, options) {
      const chats = new UrsulaChats(client, options)
      const respond: typeof fetch = (_, init) => chats.respond(JSON.parse(String(init?.body)), () => words(1))
      const transport = new UrsulaChatTransport(client, { prefix: options.prefix, fetch: respond })
      return {
        async turn(chatId, text) {
          // A `Chat` would invent an id in place of `null`.
          const chat = Object.defineProperty(new Chat({ transport }), "id", { value: chatId })
          await chat.sendMessage({ text })
          if (chat.error) throw chat.error
          await chats.flush()
        },
        clear: (id) => chats.clear(id),
        questions: async (id) => lines((await chats.messages(id)).filter(({ role }) => role === "user")),
      }
    },
  },
  {
    framework: "claude-agent-sdk",
    folder: "project/",
    maintained: ["summary_typescript", "run"],
    deletes: true,
    open(client, options) {
      const store = new UrsulaSessionStore(client, options)
      const answer = { type: "assistant", message: { stop_reason: "end_turn" } }
      return {
        async turn(sessionId, content) {
          try {
            await store.append({ projectKey: "project", sessionId }, [{ type: "user", message: { content } }, answer])
          } finally {
            await store.flush()
          }
        },
        clear: (sessionId) => store.delete({ projectKey: "project", sessionId }),
        async questions(sessionId) {
          const entries = await store.load({ projectKey: "project", sessionId })
          return (entries ?? []).filter(({ type }) => type === "user").map(({ message }: any) => message.content)
        },
      }
    },
  },
]

function idOf({ kind, value }: { kind: string; value: any }): unknown {
  if (kind === "json") return value
  if (kind === "integer") return BigInt(value)
  return kind === "opaque" ? {} : { toString: () => value }
}

for (const { framework, folder = "", maintained = [], deletes, open } of MODULES) {
  suite(framework, () => {
    for (const { name, option, steps, expected } of vectors("run_attributes").cases) {
      if (deletes && steps.some((step: any) => step.clear)) continue
      test(name, async () => {
        const prefix = `${freshName()}/`
        const stream = client.stream(`${prefix}${folder}one`)
        let store = open(client, { prefix, attributes: option })
        for (const step of steps) {
          if (step.create) await stream.create({ attributes: step.create })
          else if (step.patch) await updateAttributes(stream, step.patch)
          else if (step.reopen) store = open(client, { prefix, attributes: step.reopen })
          else if (step.clear) await store.clear("one")
          else await store.turn("one", step.turn)
        }
        const found = Object.entries((await attributes(stream)).attributes).filter(([key]) => !maintained.includes(key))
        assert.deepEqual(Object.fromEntries(found), { ...expected, framework, status: "done" })
      })
    }

    test("a conversation outside the scope of the token is neither empty nor cleared", async (t) => {
      t.mock.method(console, "error", () => {})
      const key = new Key(t)
      const { url } = await Server.start(t, {}, key.flags)

      const token = key.token("--prefix", "other/", "--allow", "read,append,create,delete,snapshot")
      const store = open(ursula(url, { token }), { prefix: "chats/" })
      await assert.rejects(store.questions("one"), { code: "forbidden" })
      await assert.rejects(store.clear("one"), { code: "forbidden" })
    })

    test("a rename lasts that overtakes the first title", async () => {
      const prefix = `${freshName()}/`
      const stream = client.stream(`${prefix}${folder}one`)
      let renamed: Promise<unknown> | undefined
      const overtaken: typeof fetch = async (url, init) => {
        if (init?.method === "PATCH") await (renamed ??= updateAttributes(stream, { title: "renamed" }))
        return fetch(url, init)
      }
      await open(ursula(server.url, { fetch: overtaken }), { prefix }).turn("one", "Hello")
      assert.equal((await attributes(stream)).attributes["title"], "renamed")
    })

    test("one object keeps conversations apart, at once and when an id is used again", async () => {
      const store = open(client, { prefix: `${freshName()}/` })
      const ids = ["a", "A", "a/b", "a~2Fb", "x".repeat(300), "x".repeat(301)]
      const model = ids.map((): string[] => [])
      const random = generator(seedsOf(1)[0]!)
      for (let step = 0; step < 6; step++) {
        const act = async (id: string, n: number) => {
          if (random(4) === 0) return store.clear(id).then(() => (model[n] = []))
          model[n]!.push(`${n}.${step}`)
          return store.turn(id, `${n}.${step}`)
        }
        await Promise.all(ids.map(act))
        assert.deepEqual(await Promise.all(ids.map((id) => store.questions(id))), model)
      }
    })

    test("a question that exceeds an append is stored whole or not at all", async (t) => {
      t.mock.method(console, "error", () => {})
      const prefix = `${freshName()}/`
      const [store, other] = [open(client, { prefix }), open(client, { prefix })]
      await store.turn("one", "first")
      let parts = 0
      const halfway = (act: () => Promise<Response | void>): Store => {
        let acted: ReturnType<typeof act> | undefined
        const send: typeof fetch = async (url, init) => {
          const isPart = /ursula.part/.test(String(init?.body).slice(0, 99))
          const isCopy = init?.cache === "no-store"
          if (isPart && !isCopy && ++parts === 3) acted = act()
          // A hedged copy of the third part waits too.
          return (isPart && ((await acted) as Response | undefined)?.clone()) || fetch(url, init)
        }
        parts = 0
        return open(ursula(server.url, { fetch: send }), { prefix })
      }
      const refusal = async () => Response.json({ error: { code: "full", message: "full", retry: "no" } }, { status: 403 })
      await assert.rejects(halfway(refusal).turn("one", LARGE), /full/)
      assert.deepEqual(await store.questions("one"), ["first"])
      await halfway(async () => void (await other.turn("one", "between"))).turn("one", LARGE)
      await store.turn("one", "last")
      const questions = await other.questions("one")
      assert.deepEqual(questions.map((text) => (text === LARGE ? "large" : String(text).slice(0, 20))), ["first", "between", "large", "last"])
    })

    test("a question that can never fit is refused, and changes nothing", async (t) => {
      t.mock.method(console, "error", () => {})
      const prefix = `${freshName()}/`
      await open(client, { prefix }).turn("one", "first")
      const tail = async () => (await client.stream(`${prefix}${folder}one`).info()).next
      const before = await tail()
      await assert.rejects(open(client, { prefix }).turn("one", "x".repeat(64 << 20)), /at most 6\d Mi characters/)
      assert.equal(await tail(), before)
    })

    test("an id that is no text stands for its text, or is refused", async () => {
      const prefix = `${freshName()}/`
      const store = open(client, { prefix })
      const { accepted, refused } = vectors("run_ids")
      for (const id of refused.map(idOf)) {
        for (const call of [() => store.turn(id, "Hello"), () => store.questions(id), () => store.clear(id)]) {
          await assert.rejects(call, { name: "TypeError", message: /\bid\b/ })
        }
      }
      assert.deepEqual(await client.list(prefix), [])
      for (const { text, ...built } of accepted) {
        const id = idOf(built)
        await store.turn(id, "one")
        await store.turn(text, "two")
        assert.deepEqual(await store.questions(id), ["one", "two"], text)
        await store.clear(id)
        assert.deepEqual(await store.questions(text), [], text)
      }
    })
  })
}
