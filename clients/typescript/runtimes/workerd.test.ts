// The library on workerd, where a request must not wait for the I/O of another.
import assert from "node:assert/strict"
import { mkdtempSync, writeFileSync } from "node:fs"
import { createInterface } from "node:readline"
import type { Readable } from "node:stream"
import { test } from "node:test"
import { setTimeout as sleep } from "node:timers/promises"

import { buildSync } from "esbuild"
import { ursula } from "ursula-client"
import { UrsulaChats } from "ursula-client/ai-sdk"
import { streams } from "ursula-client/find"

import { PATIENCE_MS, Process, eventually, logsOfAll } from "../../testing/node/processes.mts"
import type { Owner } from "../../testing/node/processes.mts"
import { Proxy } from "../../testing/node/proxies.mts"
import { Server } from "../../testing/node/servers.mts"
import { ANSWER, question } from "./programs/answer.js"
import { answerIn, scenarios } from "./programs/scenarios.js"

const USERS = Array.from({ length: 30 }, (_, n) => `user-${n}`)

// Only the later date has `process` and the modules of Node.
for (const date of ["2025-09-01", "2026-12-01"]) {
  test(`workerd with the compatibility date ${date}`, async (t) => {
    const server = await Server.start(t)
    const proxy = await Proxy.start(t, server.url)
    const { url } = proxy
    const worker = await startWorker(t, url, date)
    for (const name of Object.keys(scenarios)) await t.test(name, () => post(`${worker}/scenario`, name))

    await proxy.fail({ fault: "delay", delay_ms: 100, times: 100_000 })

    await t.test("one UrsulaChats answers concurrent questions", async () => {
      await overlap((user) => post(`${worker}/ask`, question(user)))
      await untilAnswered(url)
      const chats = new UrsulaChats(url)
      const answers = await Promise.all(USERS.map((user) => answerIn(chats, user)))
      assert.deepEqual(new Set(answers), new Set([ANSWER]))
    })

    await t.test("one client appends to a stream for each concurrent request", async () => {
      await overlap((user) => post(`${worker}/append`, { stream: `visits/${user}`, message: user }))
      assert.equal((await ursula(url).list("visits/")).length, USERS.length)
    })

    await t.test("one client appends to the same stream for concurrent requests", async () => {
      await overlap((user) => post(`${worker}/append`, { stream: "guests", message: user }))
      const events = await ursula(url).stream("guests").read()
      assert.deepEqual(events.map(({ data }) => data).toSorted(), USERS.toSorted())
    })

    await t.test("the appends of each request keep their order through any handles", async () => {
      const wordsOf = (user: string) => ["one", "two", "three", "four", "five"].map((word) => `${user} ${word}`)
      await overlap((user) => post(`${worker}/spell`, { stream: "words", messages: wordsOf(user) }))

      const events = await ursula(url).stream<string>("words").read()
      const words = events.map(({ data }) => data)
      for (const user of USERS) assert.deepEqual(words.filter((word) => word.startsWith(`${user} `)), wordsOf(user))
    })
  })
}

/** Users arrive one by one, so that some requests end while others are in flight. */
async function overlap(request: (user: string) => Promise<void>): Promise<void> {
  await Promise.all(USERS.map((user, n) => sleep(n * 50, user).then(request)))
}

async function post(url: string, body: unknown): Promise<void> {
  const signal = AbortSignal.timeout(PATIENCE_MS)
  const response = await fetch(url, { method: "POST", body: JSON.stringify(body), signal })
  assert.equal(response.status, 200, `${await response.text()}\n${logsOfAll()}`)
}

function untilAnswered(url: string): Promise<void> {
  return eventually(async () => {
    const done = await streams(ursula(url), { prefix: "chats/user-", where: { "/status": "done" } })
    return done.length === USERS.length || new Error(`only ${done.length} answers are complete`)
  })
}

/** Returns the URL of a worker that can reach only this server. */
async function startWorker(owner: Owner, server: string, date: string): Promise<string> {
  const folder = mkdtempSync("target/workerd-")
  buildSync({
    entryPoints: ["programs/worker.ts"],
    outdir: folder,
    bundle: true,
    format: "esm",
    // Those of Wrangler.
    conditions: ["workerd", "worker", "browser"],
    external: ["cloudflare:workers"],
  })
  writeFileSync(`${folder}/config.capnp`, configuration(server, date))
  const args = ["serve", `${folder}/config.capnp`, "--control-fd=3"]
  const { child } = new Process(owner, "node_modules/.bin/workerd", args, { stdio: ["pipe", "pipe", "pipe", "pipe"] })
  for await (const line of createInterface(child.stdio[3] as Readable)) {
    const { event, port } = JSON.parse(line)
    if (event === "listen") return `http://127.0.0.1:${port}`
  }
  assert.fail(`workerd has not started\n${logsOfAll()}`)
}

function configuration(server: string, date: string): string {
  return `
    using Workerd = import "/workerd/workerd.capnp";
    const backend :Workerd.Worker = (
      compatibilityDate = "${date}",
      modules = [(name = "worker.js", esModule = embed "worker.js")],
      bindings = [(name = "URSULA_URL", text = "${server}")],
      globalOutbound = "server",
    );
    const config :Workerd.Config = (
      services = [
        (name = "backend", worker = .backend),
        (name = "server", external = (address = "${new URL(server).host}", http = ())),
      ],
      sockets = [(name = "users", address = "127.0.0.1:0", service = "backend")],
    );`
}
