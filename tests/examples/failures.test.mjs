// The pages of the examples while Ursula or their backend is away, and after their stream is deleted.
import assert from "node:assert/strict"
import { test } from "node:test"

import { Server } from "../../clients/testing/node/servers.mts"
import { changeHash, messages, shows, startBrowser, startExample } from "./world.mjs"

const OUTAGE = /Ursula does not answer/

/**
 * Starts an example on a server that keeps its data, and opens its page.
 * @param {import("node:test").TestContext} t
 * @param {string} name
 */
async function openExample(t, name) {
  const server = await Server.durable(t)
  const open = await startBrowser(t)
  const example = startExample(t, name, "packages", { URSULA_URL: server.url })

  return { server, example, open, page: await open(await example.link("Page")) }
}

/**
 * @param {Server} server
 * @param {string} stream
 */
async function remove(server, stream) {
  assert.equal((await fetch(`${server.url}/v1/stream/${stream}`, { method: "DELETE" })).status, 204)
}

test("agent-log: an open page and a new one name the outage, and recover", async (t) => {
  const { server, open, page } = await openExample(t, "agent-log")
  await shows(page, "step 1 is done")

  await server.stop()
  const newPage = await open(page.url())
  for (const one of [page, newPage]) await one.getByText(OUTAGE).waitFor()
  assert.equal(await newPage.locator("ol").isVisible(), false)

  await server.restart()
  for (const one of [page, newPage]) {
    await one.getByText(OUTAGE).waitFor({ state: "hidden" })
    await shows(one, "step 1 is done")
  }
})

test("agent-log: a deletion stops the agent, and the page shows the next log of that name", async (t) => {
  const { server, example, page } = await openExample(t, "agent-log")
  await shows(page, "step 1 is done")

  await remove(server, "agent/run-1")
  await example.reached("The agent has ended")
  assert.match(example.stderr, /^The log has no end.*\n$/)
  await page.getByText("There is no such log").waitFor()

  const content = { headers: { "Content-Type": "application/json" }, body: '{"text":"I am new"}' }
  for (const name of ["run-1", "über 2"]) await fetch(`${server.url}/v1/stream/agent/${name}`, { method: "PUT", ...content })
  await shows(page, "I am new")
  assert.equal(await page.locator("li").count(), 1)
  assert.equal(await page.locator("aside").textContent(), "")

  await changeHash(page, "über 2")
  await shows(page, "agent/über 2")
  await shows(page, "I am new")
})

test("editor: both pages name the outage, and what was typed meanwhile is saved", async (t) => {
  const { server, open, page } = await openExample(t, "editor")
  await changeHash(page, "Einkäufe 1")
  await shows(page, "notes/Einkäufe 1")
  await shows(page, "saved")

  await server.stop()
  const newPage = await open(page.url())
  await page.getByRole("textbox").pressSequentially("milk")
  for (const one of [page, newPage]) await one.getByText(OUTAGE).waitFor()

  await server.restart()
  await newPage.getByRole("textbox").filter({ hasText: "milk" }).waitFor()
  for (const one of [page, newPage]) await one.getByText(OUTAGE).waitFor({ state: "hidden" })

  await server.stop()
  await page.getByText(OUTAGE).waitFor()
  await server.restart()
  await page.getByText(OUTAGE).waitFor({ state: "hidden" })
})

test("chat: both pages name the outage, and a question of that time is answered once", async (t) => {
  const { server, open, page } = await openExample(t, "chat")
  await page.getByRole("button", { name: "Who is she?" }).click()
  await shows(page, "done")

  await server.stop()
  const newPage = await open(page.url())
  for (const one of [page, newPage]) await one.getByText(OUTAGE).waitFor()
  assert.equal(await newPage.locator("ol").isVisible(), false)

  await page.getByRole("textbox").fill("Why?")
  await page.getByRole("textbox").press("Enter")
  await page.getByRole("textbox").press("Enter")
  assert.equal(await page.getByRole("textbox").inputValue(), "Why?")

  await server.restart()
  for (const one of [page, newPage]) {
    await shows(one, "I know only three answers")
    assert.deepEqual(await one.locator(".question").allTextContents(), ["Who is she?", "Why?"])
    assert.equal(await one.getByText(OUTAGE).count(), 0)
  }
  assert.equal(await page.getByRole("textbox").inputValue(), "")
})

test("chat: a question stays in its box while the backend is away, and the error goes when it is back", async (t) => {
  const { server, example, page } = await openExample(t, "chat")
  await page.locator("ol").waitFor()

  await example.interrupt()
  await page.getByRole("textbox").fill("Why?")
  await page.getByRole("textbox").press("Enter")
  await shows(page, "The web service does not answer.")

  startExample(t, "chat", "packages", { URSULA_URL: server.url, PORT: new URL(page.url()).port })
  await page.getByText("The web service does not answer.").waitFor({ state: "hidden" })
  await page.getByRole("textbox").press("Enter")
  await shows(page, "I know only three answers")
})

test("chat: a draft can be denied, a double click approves once, and a deleted chat begins again", async (t) => {
  const { server, page } = await openExample(t, "chat")

  await page.getByRole("button", { name: "Write to Ada" }).click()
  await page.getByRole("button", { name: "Deny" }).click()
  await shows(page, "denied")

  await page.getByRole("button", { name: "Write to Ada" }).click()
  await page.getByRole("button", { name: "Approve" }).dblclick()
  await shows(page, "done")
  assert.equal(await page.locator("#refusal").textContent(), "")
  assert.equal((await messages(server.url, "chats/first")).filter(({ type }) => type === "approved").length, 1)

  await remove(server, "chats/first")
  await page.getByRole("button", { name: "Who is she?" }).click()
  await shows(page, "A programmer")
  assert.equal(await page.locator("li").count(), 1)
})

test("chat: the example ends with its worker", async (t) => {
  const { server, example, page } = await openExample(t, "chat")
  await page.getByRole("button", { name: "Who is she?" }).click()
  await shows(page, "done")

  await remove(server, "__ds/subscriptions/chats")
  await example.endsWith(1)
  assert.match(example.stderr, /The worker has ended with the code 1/)
})

test("durable-run: a mail that is not approved is not sent", async (t) => {
  const { url } = await Server.start(t)
  const example = startExample(t, "durable-run", "packages", { URSULA_URL: url }, "No.\n")

  await example.endsWith(0)
  assert.match(example.stdout, /type no\.\nRUN_FINISHED stopped\n$/)
})
