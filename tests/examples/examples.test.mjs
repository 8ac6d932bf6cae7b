// Each example starts with its one command and does what its README says: in a checkout, and in copies with both kinds of client.
import assert from "node:assert/strict"
import { appendFileSync, cpSync, mkdtempSync } from "node:fs"
import { delimiter, dirname, join } from "node:path"
import { suite, test } from "node:test"

import { eventually } from "../../clients/testing/node/processes.mts"
import { Server, program } from "../../clients/testing/node/servers.mts"
import { GUIDES, blocks, commandInFolder, shownOutput } from "./documents.mjs"
import { INSTALLED, SOURCES, Terminal, changeHash, messages, pathWithPython, shows, startBrowser, startExample } from "./world.mjs"

for (const source of SOURCES) {
  suite(`with the client from ${source}`, () => {
    test("agent-log: the page follows the agent, stops it, and changes to another run", async (t) => {
      const { url } = await Server.start(t)
      const open = await startBrowser(t)
      const example = startExample(t, "agent-log", source, { URSULA_URL: url })

      const page = await open(await example.link("Page"))
      await shows(page, "step 1 is done")
      await page.getByRole("button", { name: "Stop" }).click()
      await shows(page, "stopped")
      await example.reached("The agent has ended")

      const consolePage = await open(await example.link("Console"))
      await consolePage.getByText("I begin").first().waitFor()

      await changeHash(page, "another")
      await shows(page, "agent/another")
      assert.equal(await page.locator("li").count(), 0)

      await example.interrupt()
    })

    test("editor: two pages share a text and its history, and one changes to another document", async (t) => {
      const { url } = await Server.start(t)
      const open = await startBrowser(t)
      const example = startExample(t, "editor", source, { URSULA_URL: url })

      const link = await example.link("Page")
      const [author, reader] = [await open(link), await open(link)]
      await shows(author, "saved")
      await author.getByRole("textbox").pressSequentially("milk")
      await reader.getByRole("textbox").filter({ hasText: "milk" }).waitFor()

      await reader.getByText("History").click()
      await reader.locator("pre", { hasText: "milk" }).waitFor()
      await reader.getByRole("slider").press("ArrowLeft")
      assert.equal(await reader.locator("pre").textContent(), "mil")
      await reader.getByRole("slider").press("End")
      await author.getByRole("textbox").pressSequentially(", tea")
      await reader.locator("pre", { hasText: "milk, tea" }).waitFor()

      const consolePage = await open(await example.link("Console"))
      await consolePage.getByRole("heading", { name: "todo" }).waitFor()
      assert.equal(await example.link("Console"), `${url}/console/#/default/stream/notes/todo`)

      await changeHash(reader, "another")
      await shows(reader, "notes/another")
      await shows(reader, "saved")
      assert.doesNotMatch(await reader.getByRole("textbox").textContent(), /milk/)

      await example.interrupt()
    })

    test("replay: each start prints what the guide shows, also after a fork of the order", async (t) => {
      const { url } = await Server.start(t)
      const streams = `${url}/console/#/default/stream/`

      for (let count = 0; count < 2; count++) {
        const example = startExample(t, "replay", source, { URSULA_URL: url })
        await example.endsWith(0)

        const fix = await example.link("The fix")
        assert.equal(example.stdout, `${shownOutput("replay")}\nConsole: ${streams}replay/orders/42\nThe fix: ${fix}\n`)
        assert.deepEqual((await messages(url, fix.slice(streams.length))).slice(3), [{ charged: 4 }, { sent: true }])

        const headers = { "Stream-Forked-From": "/v1/stream/replay/orders/42" }
        assert.ok((await fetch(`${url}/v1/stream/my-fork`, { method: "PUT", headers })).ok)
      }
    })

    test("chat: the page asks, approves and stops, and shows the same after a reload", async (t) => {
      const { url } = await Server.start(t)
      const open = await startBrowser(t)
      const example = startExample(t, "chat", source, { URSULA_URL: url })

      const page = await open(await example.link("Page"))
      await shows(page, "chats/first")
      await page.getByRole("button", { name: "Write to Ada" }).click()
      await shows(page, "waiting")
      await page.getByRole("textbox").fill("<b>Why?</b>")
      await page.getByRole("textbox").press("Enter")
      await shows(page, "done")
      await page.getByRole("button", { name: "Approve" }).click()
      await shows(page, "Send the mail")

      await page.getByRole("button", { name: "Sing" }).click()
      await page.getByText("la la").waitFor()
      await page.reload()
      await page.getByRole("button", { name: "Stop" }).click()
      await shows(page, "stopped")

      assert.deepEqual(await page.locator(".question").allTextContents(), ["Write to Ada", "<b>Why?</b>", "Send the mail", "Sing"])
      assert.deepEqual(await page.locator(".status").allTextContents(), ["approved", "done", "done", "stopped"])
      assert.equal(await page.locator(".answer").first().textContent(), "Dear Ada")

      const consolePage = await open(await example.link("Console"))
      await consolePage.getByRole("heading", { name: "first" }).waitFor()

      await changeHash(page, "another")
      await shows(page, "chats/another")
      assert.equal(await page.locator("li").count(), 0)

      await example.interrupt()
    })

    test("durable-run: it prints what the guide shows, and names its run", async (t) => {
      const { url } = await Server.start(t)
      const example = startExample(t, "durable-run", source, { URSULA_URL: url }, "\n")

      await example.endsWith(0)
      assert.equal(example.stdout.split("\n\n")[1].trim(), shownOutput("durable-run").trim())

      const [, run] = (await example.link("Console")).split(`${url}/console/#/default/stream/`)
      assert.deepEqual((await messages(url, run)).at(-1), { type: "RUN_FINISHED", status: "done" })
    })
  })
}

suite("the start and the end", () => {
  for (const name of Object.keys(GUIDES)) {
    test(`${name}: without a server, it names the command that starts one`, async (t) => {
      const server = await Server.start(t)
      await server.stop()
      const example = startExample(t, name, "packages", { URSULA_URL: server.url })

      await example.endsWith(1)
      assert.ok(example.stderr.includes(`No Ursula server answers at ${server.url}.\nStart one with \`ursula dev\``), example.stderr)
    })
  }

  for (const name of ["agent-log", "replay"]) {
    test(`${name}: an address without http:// gets the same advice`, async (t) => {
      const example = startExample(t, name, "packages", { URSULA_URL: "localhost:4437" })

      await example.endsWith(1)
      assert.match(example.stderr, /No Ursula server answers at localhost:4437/)
    })

    test(`${name}: a copy without the client names the command that installs it`, async (t) => {
      const { url } = await Server.start(t)
      const example = new Terminal(t, commandInFolder(name), copyOf(name), { URSULA_URL: url, PATH: pathWithPython("bare") })

      await example.endsWith(1)
      assert.match(example.stderr, /is not installed.*\n +(npm|pip) install "git\+file:/)
    })
  }

  for (const name of ["agent-log", "editor", "chat"]) {
    test(`${name}: if its port is in use, it names the variable`, async (t) => {
      const { url } = await Server.start(t)
      const example = startExample(t, name, "packages", { URSULA_URL: url, PORT: new URL(url).port })

      await example.endsWith(1)
      assert.match(example.stderr, /Cannot serve the page: .*in use.*PORT names another port/)
    })
  }

  test("agent-log: Ctrl-C stops the agent, which stores its end", async (t) => {
    const { url } = await Server.start(t)
    const open = await startBrowser(t)
    const example = startExample(t, "agent-log", "packages", { URSULA_URL: url })
    await shows(await open(await example.link("Page")), "step 1 is done")

    await example.interrupt()

    assert.deepEqual((await messages(url, "agent/run-1")).at(-1), { end: "stopped" })
  })

  test("durable-run: Ctrl-C ends the run's script and its worker", async (t) => {
    const { url } = await Server.start(t)
    const copy = copyOf("durable-run")
    appendFileSync(join(copy, "app.py"), "SLEEP_SECONDS = 86_400\n")

    const variables = { URSULA_URL: url, PATH: pathWithPython("packages"), PYTHONUNBUFFERED: "1" }
    const example = new Terminal(t, commandInFolder("durable-run"), copy, variables, "\n")
    await example.reached("approved running")

    await example.interrupt()
  })

  test("chat: Ctrl-C ends an endless answer, and the next start takes it over", async (t) => {
    const { url } = await Server.start(t)
    const open = await startBrowser(t)
    const first = startExample(t, "chat", "packages", { URSULA_URL: url })
    const page = await open(await first.link("Page"))
    await shows(page, "chats/first")
    await page.getByRole("button", { name: "Sing" }).click()
    await page.getByText("la la").waitFor()
    const consolePage = await open(await first.link("Console"))
    const totals = consolePage.locator(".totals")
    await totals.waitFor()

    await first.interrupt()
    await page.getByRole("button", { name: "Stop" }).click()
    await shows(page, "The web service does not answer.")

    const second = startExample(t, "chat", "packages", { URSULA_URL: url })
    await eventually(async () => (await answers(url)).length > 1, "a second attempt")
    const newPage = await open(await second.link("Page"))
    await newPage.getByRole("button", { name: "Stop" }).click()
    await shows(page, "stopped")
    assert.equal(await page.locator(".answer").textContent(), (await answers(url)).at(-1))

    // The console that was open through all this shows what a new one shows.
    const outcomes = async () => {
      await consolePage.getByText("status: stopped").waitFor()
      return [await totals.innerText(), await consolePage.locator(".lane .badge").allInnerTexts()].flat().join(" ")
    }
    const whileOpen = await outcomes()
    assert.match(whileOpen, /\b1 failed attempt[^]*cancelled/)
    await consolePage.reload()
    assert.equal((await outcomes()).replace(/[\d.]+ m?s/g, ""), whileOpen.replace(/[\d.]+ m?s/g, ""))

    await second.interrupt()
  })
})

test("replay: the server folds the order with the commands of the guide", async (t) => {
  const { url } = await Server.start(t)
  await startExample(t, "replay", "packages", { URSULA_URL: url }).endsWith(0)

  const [, commands] = blocks(GUIDES.replay, "sh")
  const path = [dirname(program()), process.env.PATH].join(delimiter)
  const terminal = new Terminal(t, `set -e\n${commands}`, INSTALLED, { URSULA_URL: url, PATH: path })
  await terminal.endsWith(0)

  const state = JSON.parse(terminal.stdout.slice(terminal.stdout.indexOf("{")))
  assert.deepEqual(state, { price: 40, coupon: 80, charged: -12, sent: true })
})

/**
 * A new copy of an example, in which nothing is installed.
 * @param {string} example
 */
function copyOf(example) {
  const copy = mkdtempSync(join(INSTALLED, "copy-"))
  cpSync(join(INSTALLED, "ursula/examples", example), copy, { recursive: true })
  return copy
}

/**
 * The text of each attempt to answer in the example's chat.
 * @param {string} url of the server
 * @returns {Promise<string[]>}
 */
async function answers(url) {
  const texts = new Map()
  for (const { messageId, delta } of await messages(url, "chats/first")) {
    if (delta) texts.set(messageId, (texts.get(messageId) ?? "") + delta)
  }
  return [...texts.values()]
}

// The tests of the frameworks have all that this example does.
for (const source of /** @type {const} */ (["packages", "checkout"])) {
  test(`react-chat: a new user gets an answer, with the client from ${source}`, async (t) => {
    const { url } = await Server.start(t)
    const open = await startBrowser(t)
    const example = startExample(t, "react-chat", source, { URSULA_URL: url, WORD_MS: "0" })

    const page = await open(await example.link("Page"))
    await page.getByLabel("Name").fill("ann")
    await page.getByLabel("Password").fill("password")
    await page.getByRole("button", { name: "Continue" }).click()

    await page.getByLabel("Question").fill("Why?")
    await page.getByRole("button", { name: "Send" }).click()
    await page.getByText("leaves this chat as it is.").waitFor()

    await example.interrupt()
  })
}
