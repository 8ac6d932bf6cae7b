// Chats of the AI SDK and of AG-UI in a page that loads while the server is down, and that sleeps. All their clients come from
// another copy of the package, as in Next.js.
import assert from "node:assert/strict"
import { test } from "node:test"

import { UrsulaAgent } from "ursula-client/ag-ui"

import { Scripted, answer, eventsOf, gate, isPaused, say, texts } from "./ag-ui-script.js"
import { Backend, Tab, question, shows } from "./ai-sdk-world.js"
import { Sleeper, otherUrsula } from "./faults.js"
import { Server, eventually, suiteOwner } from "./harness.js"

const threadId = "thread"

const server = await Server.start(suiteOwner())

test("a page waits for a server that is down, and goes on after ten minutes of sleep", async (t) => {
  const warnings = t.mock.method(console, "warn", () => {}).mock

  const backend = await Backend.start(t, otherUrsula(server.url))
  t.after(() => backend.chats.flush())
  await backend.chats.respond(question("chat", "hold"), backend.generate)

  const pause = gate()
  const writer = new UrsulaAgent(otherUrsula(server.url), { threadId, agent: new Scripted(answer(pause.wait)) })
  const running = say(writer, "one")
  t.after(() => pause.open())
  t.after(() => running)
  await eventually(() => isPaused(writer))

  let retries = 0
  const sleeper = await Sleeper.start(t, server.url)
  sleeper.isDown = true
  const client = otherUrsula(sleeper.url, { onRetry: () => (retries += 1) })
  const tab = new Tab(t, client, { api: backend.api }, { id: "chat" })
  const reader = new UrsulaAgent(client, { threadId })
  t.after(() => reader.abortRun())
  const events = eventsOf(reader)
  const reading = reader.connectAgent()

  // Each has waited for longer than the first request of a client does.
  await Promise.race([reading, eventually(() => warnings.callCount() === 2)])
  sleeper.sleep()
  const before = retries
  await Promise.race([reading, eventually(() => retries > before + 8)])

  sleeper.isDown = false
  await shows([tab], ["hold", "re: hold"], "streaming")
  await eventually(() => isPaused(reader))

  sleeper.sleep()
  backend.release()
  pause.open()
  await Promise.all([running, reading])
  assert.deepEqual([texts(reader), events.at(-1)?.type], [["one", "re: one"], "RUN_FINISHED"])
  await shows([tab], ["hold", "re: hold (1)"])

  await tab.sendMessage({ text: "again" })
  await shows([tab], ["hold", "re: hold (1)", "again", "re: again (3)"])
  await backend.chats.flush()
  assert.deepEqual([tab.errors, backend.errors, warnings.callCount()], [[], [], 2])
})
