// The hooks of `ursula-client/react`: in strict mode in a real browser, and on a server.
import assert from "node:assert/strict"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { suite, test } from "node:test"
import { isDeepStrictEqual } from "node:util"

import { buildSync } from "esbuild"
import { renderToString } from "react-dom/server"
import { ursula } from "ursula-client"
import { UrsulaChatTransport, UrsulaChats } from "ursula-client/ai-sdk"
import { streams, updateAttributes } from "ursula-client/find"
import { useEvents, useStreamState, useStreams, useUrsulaChat } from "ursula-client/react"

import { Browser, CHROMIUM, serve } from "../tests/lib/browser.js"
import { Key, Server, eventually, generator, pushFold, seedsOf, suiteOwner, target, temporaryFolder } from "./harness.js"

test("react: a server renders each hook as loading, and sends nothing", () => {
  const client = ursula("http://127.0.0.1:9", { fetch: () => assert.fail("a request") })
  const transport = new UrsulaChatTransport(client)

  function Page() {
    const stream = client.stream("a")
    const all = [useEvents(stream), useStreamState(stream), useStreams(client), useUrsulaChat({ id: "a", transport })]
    return all.map(({ loading, connection }) => `${loading} ${connection}`).join()
  }
  assert.equal(renderToString(<Page />), Array(4).fill("true connecting").join())
})

suite("react: hooks", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, async () => {
  const owner = suiteOwner()
  const [server, folder] = [await Server.durable(owner), temporaryFolder(owner)]
  const client = ursula(server.url)

  buildSync({ entryPoints: [join(target, "../react-page.tsx")], outfile: join(folder, "page.js"), bundle: true, jsx: "automatic", tsconfigRaw: {} })
  writeFileSync(join(folder, "page.html"), `<body><script src="page.js"></script>`)
  const page = await (await Browser.start(owner)).open(`${await serve(owner, folder)}/page.html`)
  await page.until("window.show")
  await page.evaluate(`window.lives = []
    window.client = ursula("${server.url}", { fetch: (url, init) => (url.includes("live=") && lives.push(init.signal), fetch(url, init)) })`)

  const show = (...uses: string[]) => page.evaluate(`results.length = 0; show(${uses.map((use) => `() => ${use}`)})`)
  const has = (expression: string, expected: unknown) =>
    eventually(async () => {
      const found = await page.evaluate(expression).catch(String)
      return isDeepStrictEqual(found, expected) || new Error(JSON.stringify(found))
    }, `${expression} is ${JSON.stringify(expected)}`)
  const OPEN = "lives.filter((signal) => !signal.aborted).length"

  test("components share one connection for events, through an outage and to the end", async () => {
    const [stream, use] = [client.stream("events"), `useEvents(client.stream("events"), { last: 2, where: ">0" })`]
    const state = "results.map(({ events, loading, connection }) => [events.map(({ data }) => data), loading, connection].join())"
    await show(use, use)
    await has(state, [",false,live", ",false,live"])

    await stream.appendMany([1, 2, 0, 3])
    await has(state, ["2,3,false,live", "2,3,false,live"])
    await has(OPEN, 1)

    await server.stop()
    await has(state, ["2,3,false,offline", "2,3,false,offline"])
    await server.restart()
    await stream.append(4)
    await stream.close()
    await has(state, ["3,4,false,closed", "3,4,false,closed"])
  })

  test("a state comes from a fold of the page, or of the server, and its connection ends with its component", async () => {
    const stream = client.stream("sums/a")
    await pushFold(server, "sums/", "count")
    await show(`useStreamState(client.stream("sums/a"), (all, n) => (all.push(n), all), [])`, `useStreamState(client.stream("sums/a"))`)
    await has("results.map(({ state, loading }) => [state, loading])", [[[], false], [undefined, false]])

    for (const [n, all] of [[5], [5, 6]].entries()) {
      await stream.append(all[n])
      await has("results.map(({ state }) => state)", [all, (await stream.folded())!.data])
    }

    await show()
    await has(OPEN, 0)
  })

  for (const seed of seedsOf(2)) {
    test(`a live list is the list of the server, seed ${seed}`, async () => {
      const [random, prefix] = [generator(seed), `list-${seed}/`]
      const options = { prefix, order: seed % 2 ? "recent" : "name", where: "!/hidden" } as const
      let limit = 3
      await show(`useStreams(client, ${JSON.stringify({ ...options, limit })})`)

      for (let step = 0; step < 12; step++) {
        for (let count = 1 + random(random(3) === 0 ? 20 : 2); count > 0; count--) {
          const stream = client.stream(prefix + random(15))
          await stream.append(step)
          await (random(4) === 0 ? stream.delete() : updateAttributes(stream, { mark: `${step} ${count}`, hidden: random(4) === 0 || null }))
          // Streams with the same time have no defined order.
          const now = Date.now()
          await eventually(() => Date.now() > now + 1)
        }

        const all = (await streams(client, options)).map(({ name, attributes }) => [name, attributes])
        const shown = "[results[0].streams.map(({ name, attributes }) => [name, attributes]), results[0].hasMore]"
        await has(shown, [all.slice(0, limit), all.length > limit])
        if (all.length <= limit || random(4) > 0) continue

        limit += 3
        await page.evaluate("results[0].loadMore()")
        await has(shown, [all.slice(0, limit), all.length > limit])
      }
    })
  }

  test("each hook has the error of a refusal, until its token is right", async (t) => {
    const key = new Key(t)
    const { url } = await Server.start(t, {}, key.flags)
    const token = key.token("--prefix", "chats/", "--allow", "read,append,create")
    await new UrsulaChats(ursula(url, { token })).import("a", [{ id: "q", role: "user", parts: [] }])

    await page.evaluate(`window.token = "wrong"
      window.guarded = ursula("${url}", { token: () => token })
      window.transport = new UrsulaChatTransport(guarded, { onError() {} })`)
    await show(`useEvents(guarded.stream("chats/a"))`, `useStreams(guarded, { prefix: "chats/" })`, `useUrsulaChat({ id: "a", transport })`)
    await has("results.map(({ loading, error }) => [loading, error?.status])", Array.from({ length: 3 }, () => [false, 401]))

    await page.evaluate(`window.token = "${token}"`)
    await has("results.map((one) => [one.error, (one.events ?? one.streams ?? one.messages).length])", [[undefined, 2], [undefined, 1], [undefined, 1]])
  })

  test("each hook has an error while its token function fails, also if it was live before", async () => {
    await new UrsulaChats(client).import("session", [{ id: "q", role: "user", parts: [] }])
    await page.evaluate(`window.session = new AbortController()
      const refusal = () => Response.json({ error: { code: "token_expired", message: "", retry: "no" } }, { status: 401 })
      window.guarded = ursula("${server.url}", {
        token: async () => session.signal.throwIfAborted() ?? "token",
        fetch: async (url, init) => session.signal.aborted ? refusal() : fetch(url, { ...init, signal: AbortSignal.any([init.signal, session.signal]) }),
      })
      window.transport = new UrsulaChatTransport(guarded, { onError() {} })`)
    await show(`useEvents(guarded.stream("chats/session"))`, `useStreams(guarded)`, `useUrsulaChat({ id: "session", transport })`)
    const progress = "results.map(({ connection, error }) => [connection, error?.code])"
    await has(progress, Array.from({ length: 3 }, () => ["live", undefined]))

    await page.evaluate("session.abort(new TypeError('the session has ended'))")
    await has(progress, Array.from({ length: 3 }, () => ["offline", "token_unavailable"]))

    await page.evaluate("window.session = new AbortController()")
    await has(progress, Array.from({ length: 3 }, () => ["live", undefined]))
  })

  test("a chat shows its stored messages and the error after a refused regeneration", async () => {
    const roles = ["user", "assistant", "user", "assistant"] as const
    await new UrsulaChats(client).import("refused", roles.map((role, n) => ({ id: `m${n}`, role, parts: [] })))
    await page.evaluate(`window.transport = new UrsulaChatTransport(client, { fetch: async () => new Response("Away", { status: 500 }) })`)
    await show(`useUrsulaChat({ id: "refused", transport })`)
    await has("results[0].messages.length", 4)

    await page.evaluate(`results[0].regenerate({ messageId: "m1" })`)
    await has("[results[0].messages.length, results[0].error?.message]", [4, "Away"])

    await page.evaluate("results[0].clearError()")
    await has("results[0].error", undefined)
  })

  test("a chat that is opened passes on the call that waits, and sends quick questions one after the other", async () => {
    const call = { type: "tool-where", toolCallId: "c", input: {}, state: "input-available" } as const
    await new UrsulaChats(client).import("waiting", [{ id: "q", role: "user", parts: [] }, { id: "a", role: "assistant", parts: [call] }])
    await page.evaluate(`window.calls = []
      window.posts = []
      window.transport = new UrsulaChatTransport(client, { fetch: () => new Promise((respond) => posts.push(respond)), onError() {} })`)

    await show(`useUrsulaChat({ id: "waiting", transport, onToolCall: ({ toolCall }) => void calls.push(toolCall.toolName) })`)
    await has("calls", ["where"])

    await page.evaluate(`["one", "two"].forEach((text) => results[0].sendMessage({ text }))`)
    await has("[results[0].messages.length, posts.length]", [4, 1])
    await page.evaluate(`posts[0](new Response("Away", { status: 500 }))`)
    await has("posts.length", 2)
  })

  test("a client that is created in each render is refused", async () => {
    await show(`useStreams(ursula("${server.url}"))`)
    await page.until(`document.body.innerText.includes("outside of the component")`)
  })
})
