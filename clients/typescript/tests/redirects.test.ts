// Every change takes effect or fails, behind a proxy that redirects it or shows a login page: see `changes.json`.
import assert from "node:assert/strict"
import { once } from "node:events"
import { mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"
import { fileURLToPath } from "node:url"
import { isDeepStrictEqual } from "node:util"

import * as library from "ursula-client"
import * as find from "ursula-client/find"
import { YjsProvider } from "ursula-client/yjs"
import * as Y from "yjs"

import { Browser, CHROMIUM, serve } from "./lib/browser.js"
import { bundle } from "./lib/guides.js"
import { Proxy, Server, eventually, suiteOwner, vectors } from "./lib/processes.js"

type Failure = Pick<library.UrsulaError, "name" | "message" | "mayBeApplied">
type Perform = (url: string, operation: string) => Promise<Failure | undefined>

const { given, answers, cases } = vectors("changes")
const CORS = { "access-control-allow-origin": "*" }

/** Returns the error of an operation. A browser gets the text of this function, so it uses nothing else of the file. */
async function perform(u: library.Ursula, { updateAttributes }: typeof find, operation: string): Promise<Failure | undefined> {
  const a = u.stream<number, number>("a")
  const tail = async () => (await a.info()).next
  const write = async (writer = a.writer("w")) => (writer.append(3), writer.flush())
  const operations: Record<string, () => PromiseLike<unknown>> = {
    append: () => a.append(3),
    append_if_match: async () => a.append(3, { ifMatch: await tail() }),
    append_to_new: () => u.stream("new").append(3),
    append_shared: () => Promise.all([a.append(3), u.stream("b").append(3)]),
    write,
    close: () => a.close(),
    create: () => u.stream("new").create(),
    fork: () => a.fork("new"),
    trim: async () => a.trim(await tail()),
    delete: () => a.delete(),
    undelete: () => u.undelete("deleted"),
    erase: () => u.erase({ stream: "a" }),
    update_attributes: () => updateAttributes(a, { done: true }),
    publish: async () => a.publish(await tail(), 3),
    delete_snapshot: () => a.deleteSnapshot("0000000000000000_0000000000000000"),
    set_timer: () => a.setTimer("new", { afterMs: 3_600_000, close: true }),
    cancel_timer: () => a.cancelTimer("t"),
    renew_timer: () => a.renewTimer("t"),
    create_bucket: () => u.createBucket(),
    update_bucket: () => u.updateBucket({ public: true }),
    delete_bucket: () => u.deleteBucket(),
    create_subscription: () => u.subscription("new").create({ pattern: "b" }),
    update_subscription: () => u.subscription("s").update({ description: "new" }),
    delete_subscription: () => u.subscription("s").delete(),
    work: () => u.subscription("s").work(() => {}, { untilIdle: true }),
  }
  try {
    await operations[operation]!()
    return undefined
  } catch (error) {
    const { name, message, mayBeApplied } = error as library.UrsulaError
    return { name, message, mayBeApplied }
  }
}

function withOptions(options: library.ClientOptions): Perform {
  return (url, operation) => perform(library.ursula(url, options), find, operation)
}

async function inBrowser(t: TestContext): Promise<Perform> {
  const folder = mkdtempSync(join(tmpdir(), "ursula-redirects-"))
  t.after(() => rmSync(folder, { recursive: true }))
  const built = fileURLToPath(new URL("../dist", import.meta.url))
  const entry = `import { ursula } from "${built}/index.js"; import * as find from "${built}/find.js"; window.all = { ursula, find }`
  writeFileSync(join(folder, "entry.js"), entry)
  writeFileSync(join(folder, "page.js"), bundle(join(folder, "entry.js")))
  writeFileSync(join(folder, "page.html"), `<script type="module" src="page.js"></script>`)

  const page = await (await Browser.start(t)).open(`${await serve(t, folder)}/page.html`)
  await page.until("window.all")
  return (url, operation) => page.evaluate(`(${perform})(all.ursula("${url}"), all.find, "${operation}")`)
}

const following: typeof fetch = (url, init) => fetch(url, { ...init, redirect: "follow" })

/** Like an adapter for another HTTP library, it does not say that it has followed a redirect. */
const concealing: typeof fetch = async (url, init) => {
  const response = await following(url, init)
  return new Response(response.body, response)
}

suite("changes behind a proxy", () => {
  const owner = suiteOwner()
  let server: Server
  let proxy: Proxy
  let buckets = 0

  before(async () => {
    // After a redirect to another origin, a browser sends the origin `null`.
    server = await Server.start(owner, { URSULA_GATEWAY_ALLOWED_ORIGINS: '["*"]' })
    proxy = await Proxy.start(owner, server.url)
  })

  async function newBucket(change: any): Promise<string> {
    const bucket = `bucket-${(buckets += 1)}`
    const count = change.is_missing ? 0 : change.is_empty ? 1 : given.length
    for (const { method, path, headers, body } of given.slice(0, count)) {
      const init = { method, headers: { "content-type": "application/json", ...headers }, body: JSON.stringify(body) }
      const response = await fetch(`${server.url}/${bucket}${path}`, init)
      assert.ok(response.ok, `${method} ${path}: ${await response.text()}`)
    }
    return bucket
  }

  async function shown(bucket: string, { shows, pointer }: any): Promise<unknown> {
    const response = await fetch(`${server.url}/${bucket}${shows}`)
    let part: any = await response.json()
    if (!pointer) return [response.status, response.headers.get("stream-closed"), part]
    for (const key of pointer.split("/").slice(1)) part = part?.[key]
    return part
  }

  /** `seesStatus`: the library gets each redirect itself. */
  async function check(run: Perform, seesStatus: boolean, chosen: unknown[] = answers): Promise<void> {
    for (const change of cases.filter(({ only }: any) => only?.includes("typescript") ?? true)) {
      const { operation, method, path } = change
      let bucket: string | undefined
      for (const answer of chosen as any[]) {
        bucket ??= await newBucket(change)
        const earlier = await shown(bucket, change)
        await proxy.fail({ ...answer, headers: { ...answer.headers, ...CORS }, method, path, times: 1000 })
        const failure = await run(`${proxy.url}/${bucket}`, operation)
        const isApplied = !isDeepStrictEqual(await shown(bucket, change), earlier)

        const what = `${operation} after ${JSON.stringify(answer)}: ${JSON.stringify(failure)}`
        const faults = (await proxy.report()).counts[answer.fault] ?? 0
        assert.ok(faults > 0 && faults < 10, `${faults} faults in ${what}`)
        assert.equal(isApplied, !failure, what)
        if (answer.status >= 307) assert.ok(isApplied, what)
        if (failure) assert.equal(failure.name, "UrsulaError", what)
        if (failure && seesStatus && answer.fault === "redirect") {
          assert.ok(failure.message.includes(`${answer.status} to ${server.url}/${bucket}`), what)
          if (answer.status !== 303 || !change.is_indirect) assert.equal(failure.mayBeApplied, answer.status === 303, what)
        }

        // A worker that has failed still holds its lease.
        if (isApplied || path === "/renew$") bucket = undefined
      }
    }
  }

  const redirects = answers.filter(({ fault }: any) => fault === "redirect")
  test("with node:http", () => check(withOptions({}), true))
  test("with fetch", () => check(withOptions({ fetch }), true))
  // To `fetch`, 302 is the same as 301, and 308 as 307.
  const kinds = redirects.filter(({ status }: any) => status % 2 === 1)
  test("with a fetch that follows redirects", () => check(withOptions({ fetch: following }), false, kinds))
  test("with a fetch that conceals them", () => check(withOptions({ fetch: concealing }), false, kinds))
  test("in a browser", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, async (t) => {
    await check(await inBrowser(t), false, redirects)
  })

  test("an error names the address to which a fetch has followed", async () => {
    await library.ursula(server.url).stream("followed").create()
    await proxy.fail({ fault: "redirect", status: 301, method: "POST" })
    const append = library.ursula(proxy.url, { fetch: following }).stream("followed").append(1)
    await assert.rejects(append, { message: `the request was redirected to ${server.url}/default/followed: check the URL` })
  })

  test("a subscription with another pattern is not taken for the same after a 303 that a fetch has followed", async () => {
    const subscription = (url: string) => library.ursula(url, { fetch: following }).subscription("same")
    await subscription(server.url).create({ pattern: "old" })
    await proxy.fail({ fault: "redirect", status: 303, method: "PUT", path: "/subscriptions/" })
    await assert.rejects(subscription(proxy.url).create({ pattern: "new" }), { status: 409 })
  })

  test("a change that no description shows fails after a redirect that a fetch conceals", async () => {
    await library.ursula(server.url).subscription("hidden").create({ pattern: "hidden" })
    await proxy.fail({ fault: "redirect", status: 303, method: "PATCH", path: "/subscriptions/" })

    const subscription = library.ursula(proxy.url, { fetch: concealing }).subscription("hidden")
    await assert.rejects(subscription.update({ clearMissed: true }), /no `Settings-Applied`/)
  })

  test("reads follow every redirect", async () => {
    await library.ursula(server.url).stream("read").append(1)
    for (const answer of redirects) {
      await proxy.fail({ ...answer, times: 1000 })
      const events = await library.ursula(`${proxy.url}/default`).stream("read").read()
      assert.deepEqual(events.map(({ data }) => data), [1])
    }
  })

  test("an editor whose edits are redirected stops, and does not show them as saved", async (t) => {
    await proxy.fail({ fault: "redirect", status: 301, method: "POST", times: 1000 })
    const [doc, reports] = [new Y.Doc(), [] as string[]]
    const provider = new YjsProvider(library.ursula(proxy.url), "note", doc, {
      onStatus: (status, error) => reports.push(`${status}: ${error}`),
    })
    t.after(() => provider.destroy().catch(() => {}))
    doc.getText().insert(0, "edit")
    await assert.rejects(provider.flush(), /redirected with status 301/)
    await eventually(() => /redirected/.test(reports.at(-1) ?? ""))
    assert.notEqual(provider.status, "saved")
  })
})

test("a loop of redirects ends", async (t) => {
  const server = createServer((request, response) => response.writeHead(307, { location: request.url }).end())
  await once(server.listen(0, "127.0.0.1"), "listening")
  t.after(() => server.close().closeAllConnections())
  const stream = library.ursula(`http://127.0.0.1:${(server.address() as AddressInfo).port}`).stream("a")
  await assert.rejects(stream.append(1), { code: "foreign_response", status: 307, mayBeApplied: false })
})

test("a page that ends before the tail proves no append, and the ETag of a proxy disproves none", async () => {
  const append = (body: string) => {
    const headers = { "stream-next-offset": "7", etag: '"1"', "content-length": String(body.length) }
    return library.ursula("http://host", { fetch: async () => new Response(body, { headers }) }).stream("a").append(1)
  }
  await assert.rejects(append("[0]"), { code: "foreign_response" })
  assert.equal(await append(""), "7")
})

test("a redirect that a browser cannot follow is not retried", async () => {
  const hidden = Object.defineProperty(Response.error(), "type", { value: "opaqueredirect" })
  const fetch = async (_: unknown, init?: RequestInit) => (init?.redirect === "manual" ? hidden : assert.fail("CORS"))
  const u = library.ursula("http://host", { fetch, onRetry: () => assert.fail("a retry") })
  await assert.rejects(u.stream("a").append(1), { code: "foreign_response", message: /redirected/, mayBeApplied: true })
})
