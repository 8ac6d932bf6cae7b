// The package as users get it: small, and with all that it needs.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { before, suite, test } from "node:test"
import type { TestContext } from "node:test"
import { fileURLToPath } from "node:url"
import { gzipSync } from "node:zlib"

import { Browser, CHROMIUM, serve } from "./lib/browser.js"
import { bundle, install } from "./lib/guides.js"
import { Server, clientOf, freshName } from "./lib/processes.js"

const folder = fileURLToPath(new URL("..", import.meta.url))

/** Erasures, timers and workers are reached through methods of the client, so no bundler can leave them out. */
const MAIN_BYTES_MAX = 44_499
const BUNDLE_BYTES_MAX = 12_000
/** Alone, with the readers that it shares with the main entry; and what it adds to a program that has these. */
const FIND_BYTES_MAX = 14_000
const FIND_ADDED_BYTES_MAX = 3000

function temporary(t: TestContext): string {
  const path = mkdtempSync(join(tmpdir(), "ursula-package-"))
  t.after(() => rmSync(path, { recursive: true, force: true }))
  return path
}

suite("package", () => {
  before(install)

  test("is small and has no dependencies", () => {
    const size = (...args: Parameters<typeof bundle>) => gzipSync(bundle(...args)).length
    const [main, yjs] = [size("ursula-client"), size("ursula-client/yjs", "--external:yjs", "--external:y-protocols")]
    assert.ok(main < MAIN_BYTES_MAX, `ursula-client has ${main} bytes`)
    assert.ok(yjs < BUNDLE_BYTES_MAX, `ursula-client/yjs has ${yjs} bytes`)
    assert.equal(JSON.parse(readFileSync(join(folder, "package.json"), "utf8")).dependencies, undefined)
  })

  test("the reference of each module for a framework has all its names, and no other entry imports a framework", () => {
    for (const [entry, guide] of [["ag-ui", "ag-ui"], ["ai-sdk", "ai-sdk"], ["claude", "claude-agent-sdk"], ["react", "react"]]) {
      const source = readFileSync(join(folder, `src/${entry}.ts`), "utf8")
      const exports = source.matchAll(/^export (?:(?:type )?\{([^}]*)\}|(?:async )?\w+ (\w+))/gm)
      const names = Array.from(exports, ([, list, name]) => (list ?? name)?.replace(/\w+ as /g, "").match(/\w+/g) ?? []).flat()
      assert.ok(names.length > 0, `${entry} exports something`)
      const text = readFileSync(join(folder, `../../docs/reference/${guide}.md`), "utf8")
      const documented = new Set(text.match(/`[^`\n]+`/g)?.flatMap((code) => code.split(/\W+/)))
      assert.deepEqual(names.filter((name) => !documented.has(name)), [], `names that ${guide}.md lacks`)
    }
    const frameworks = ["ai", "rxjs", "@ag-ui/client", "@anthropic-ai/claude-agent-sdk"]
    for (const entry of ["ursula-client", "ursula-client/find", "ursula-client/yjs", "ursula-client/react"]) {
      const code = bundle(entry, ...frameworks.map((name) => `--external:${name}`))
      assert.deepEqual(frameworks.filter((name) => code.includes(`"${name}"`)), [], entry)
    }
  })

  /** A program with the main entry and `ursula-client/find`. */
  const bundleWithFind = (t: TestContext) => {
    const entry = join(app(t), "both.js")
    writeFileSync(entry, `export * from "ursula-client"\nexport * as find from "ursula-client/find"`)
    return bundle(entry)
  }

  test("the entry for finding is small", (t) => {
    const alone = gzipSync(bundle("ursula-client/find")).length
    const added = gzipSync(bundleWithFind(t)).length - gzipSync(bundle("ursula-client")).length
    assert.ok(alone < FIND_BYTES_MAX, `ursula-client/find has ${alone} bytes`)
    assert.ok(added < FIND_ADDED_BYTES_MAX, `ursula-client/find adds ${added} bytes`)
  })

  /** An empty folder with the files of the installed package. */
  const app = (t: TestContext) => {
    const path = temporary(t)
    cpSync(join(folder, "guides/node_modules/ursula-client"), join(path, "node_modules/ursula-client"), { recursive: true })
    return path
  }
  const node = (cwd: string, ...args: string[]) =>
    execFileSync(process.execPath, args, { cwd, encoding: "utf8", stdio: "pipe" })

  test("a CommonJS program compiles with `module: node16`, and runs without `require` of ES modules", async (t) => {
    const [path, server] = [app(t), await Server.start(t)]
    writeFileSync(
      join(path, "main.cts"),
      `import { ursula } from "ursula-client"
      import { last } from "ursula-client/find"
      import { UrsulaSessionStore } from "ursula-client/claude"
      const run = ursula("${server.url}").stream<number>("a")
      const live = run.follow()
      run.writer().append(7).catch(console.error).then(() => Promise.all([run.read(), last(run, 1), live.next()]))
        .then(([[first], [newest], { value }]) => console.log(first.data, newest.data.toFixed(1), value?.data, UrsulaSessionStore.name))
        .finally(() => live.return())`,
    )
    const flags = ["--module", "node16", "--target", "es2022", "--strict", "main.cts"]
    execFileSync(join(folder, "node_modules/.bin/tsc"), flags, { cwd: path, encoding: "utf8" })
    const hasFlag = process.allowedNodeEnvironmentFlags.has("--experimental-require-module")
    assert.equal(node(path, ...(hasFlag ? ["--no-experimental-require-module"] : []), "main.cjs"), "7 7.0 7 UrsulaSessionStore\n")
    assert.equal(node(path, "main.cjs"), "7 7.0 7 UrsulaSessionStore\n")
  })

  test("a package that was not built names the cause", (t) => {
    const path = app(t)
    rmSync(join(path, "node_modules/ursula-client/dist"), { recursive: true })
    for (const code of ['import("ursula-client")', 'require("ursula-client")']) {
      assert.throws(() => node(path, "-e", code), /missing-if-install-scripts-were-ignored/)
    }
  })

  test("the bundle works in a browser", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, async (t) => {
    const server = await Server.start(t)
    const pages = temporary(t)
    writeFileSync(join(pages, "ursula.js"), bundle("ursula-client"))
    writeFileSync(
      join(pages, "page.html"),
      `<script type="module">
      import { ursula } from "./ursula.js"
      window.client = ursula("${server.url}")
    </script>`,
    )
    const browser = await Browser.start(t)
    const page = await browser.open(`${await serve(t, pages)}/page.html`)
    await page.until("window.client")
    const name = freshName()
    const result = await page.evaluate(`(async () => {
      const run = client.stream("${name}")
      const writer = run.writer("page")
      const seen = []
      const reading = (async () => { for await (const { data } of run.follow()) seen.push(data) })()
      for (let n = 0; n < 20000; n++) writer.append({ n })
      await writer.append({ text: "gr\\u00fc\\u00df \\u{1f600}" })
      await writer.finish({ end: true })
      await reading
      const count = await run.state((count) => count + 1, 0).now()
      const bytes = client.stream("${name}-bytes", { type: "application/octet-stream" })
      await bytes.append(Uint8Array.of(0, 255))
      return [seen.length, seen.every((data, n) => n > 19999 || data.n === n), seen.slice(-2), count, [...(await bytes.read())[0].data]]
    })()`)
    assert.deepEqual(result, [20002, true, [{ text: "gr\u00fc\u00df \u{1f600}" }, { end: true }], 20002, [0, 255]])
    assert.equal((await clientOf(server).stream(name).read()).length, 20002)
  })

  test("the writers of a page share requests", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, async (t) => {
    const [server, pages] = [await Server.start(t), temporary(t)]
    writeFileSync(join(pages, "ursula.js"), bundle("ursula-client"))
    writeFileSync(join(pages, "page.html"), `<script type="module">import * as all from "./ursula.js"; window.all = all</script>`)
    const page = await (await Browser.start(t)).open(`${await serve(t, pages)}/page.html`)
    await page.until("window.all")
    const result = await page.evaluate(`(async () => {
      const urls = []
      const u = all.ursula("${server.url}", { fetch: (url, init) => (urls.push(url), fetch(url, init)) })
      const runs = Array.from({ length: 50 }, (_, n) => u.stream("run/" + n))
      for (const run of runs) await run.create()
      await Promise.all(runs.map((run, n) => run.append(n)))
      return [urls[50].includes("/__ds/append"), (await runs[49].read())[0].data]
    })()`)
    assert.deepEqual(result, [true, 49])
  })

  test("a page of another origin finds things", { skip: CHROMIUM ? false : "there is no Chromium on PATH" }, async (t) => {
    const [server, pages] = [await Server.start(t), temporary(t)]
    writeFileSync(join(pages, "ursula.js"), bundleWithFind(t))
    writeFileSync(join(pages, "page.html"), `<script type="module">import * as all from "./ursula.js"; window.all = all</script>`)
    const browser = await Browser.start(t)
    const page = await browser.open(`${await serve(t, pages)}/page.html`)
    await page.until("window.all")
    const result = await page.evaluate(`(async () => {
      const { find, ursula } = all
      const u = ursula("${server.url}")
      const run = u.stream("run", { attributes: { user: "\u00fc" } })
      await run.appendMany([1, 2, 3])
      await find.updateAttributes(run, { done: true }, { ifMatch: (await find.attributes(run)).etag })
      const first = async (events) => { for await (const event of events) return [event] }
      const found = await Promise.all([
        find.last(run, 2),
        find.read(run, { where: "<2" }),
        find.search(u, { where: ">1", limit: 1 }),
        first(find.follow(run, { where: "=3" })),
        first(find.follow(u, { where: "=2", from: "start" })),
      ])
      const [{ attributes }] = await find.streams(u, { order: "recent" })
      return [found.map((events) => events.map(({ data }) => data)), attributes, (await run.info()).createdAt > 0]
    })()`)
    assert.deepEqual(result, [[[2, 3], [1], [2], [3], [2]], { done: true, user: "\u00fc" }, true])
  })
})
