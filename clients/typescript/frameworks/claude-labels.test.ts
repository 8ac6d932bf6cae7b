// The titles and statuses of live and of imported sessions: the shared vectors, and the SDK's own import.
import assert from "node:assert/strict"
import { randomUUID } from "node:crypto"
import { mkdirSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { test } from "node:test"

import { ursula } from "ursula-client"
import { UrsulaSessionStore } from "ursula-client/claude"
import { attributes, streams, updateAttributes } from "ursula-client/find"

import { Program, Server, eventually, freshName, suiteOwner, temporaryFolder, vectors } from "./harness.js"

const server = await Server.start(suiteOwner())
const client = ursula(server.url)

const KEY = { projectKey: "p", sessionId: "s" }
const DAY_SECONDS = 86_400
const { titles, statuses, entries } = vectors("run_claude")

function entryOf(name: string, ageSeconds: number | null): any {
  const written = ageSeconds === null ? undefined : new Date(Date.now() - ageSeconds * 1000)
  return { ...entries[name], uuid: name, timestamp: written?.toISOString() }
}

for (const { name, entries, title } of titles) {
  test(`the title of ${name}`, async () => {
    const store = new UrsulaSessionStore(client, { prefix: `${freshName()}/` })
    await store.append(KEY, entries)
    await store.flush()

    const stored = await attributes(client.stream(store.streamName(KEY)))
    assert.equal(stored.attributes["title"], title ?? undefined)
  })
}

for (const { name, steps, status } of statuses) {
  test(`the status of ${name}`, async (t) => {
    const prefix = `${freshName()}/`
    const stores = [new UrsulaSessionStore(client, { prefix })]
    const stream = client.stream(stores[0]!.streamName(KEY))
    t.after(() => Promise.all(stores.map((store) => store.flush())))

    for (const step of steps) {
      if (step.reopen) stores.push(new UrsulaSessionStore(client, { prefix }))
      if (step.mark) await updateAttributes(stream, { status: "failed", error: "abandoned" })
      else await stores.at(-1)!.append(KEY, step.append.map((name: string) => entryOf(name, step.age_s)))
    }

    assert.equal((await attributes(stream)).attributes["status"], status)
    await eventually(async () => (await stream.timers()).timers.length === Number(status === "running"))
  })
}

test("the SDK imports a session with its subagent", async (t) => {
  const [home, session, prefix] = [temporaryFolder(t), randomUUID(), `${freshName()}/`]
  const files = {
    [`${session}.jsonl`]: ["command", "question", "call", "result", "text"],
    [`${session}/subagents/agent-a.jsonl`]: ["question"],
  }
  for (const [path, names] of Object.entries(files)) {
    const file = join(home, "projects/-shop", path)
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, names.map((name) => `${JSON.stringify(entryOf(name, DAY_SECONDS))}\n`).join(""))
  }

  const code = `import { importSessionToStore } from "@anthropic-ai/claude-agent-sdk"
    import { UrsulaSessionStore } from "ursula-client/claude"
    await importSessionToStore("${session}", new UrsulaSessionStore("${server.url}", { prefix: "${prefix}" }), { batchSize: 2 })`
  await new Program(t, ["--input-type=module", "-e", code], { env: { CLAUDE_CONFIG_DIR: home } }).endsWith(0)

  const found = (await streams(client, { prefix })).map(({ attributes, timers }) => [attributes["title"], attributes["status"], timers])
  assert.deepEqual(found, [["Why is the total off?", "done", 0], ["Why is the total off?", "stopped", 0]])
})
