// `examples/react-chat` in a real browser: two users with two tabs each, on a cluster with tokens whose gateway is killed.
import assert from "node:assert/strict"
import { generateKeyPairSync } from "node:crypto"
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { basename, join } from "node:path"
import { test } from "node:test"

import { ursula } from "ursula-client"

import { Browser, CHROMIUM } from "../tests/lib/browser.js"
import { Process, Program, Relay, Server, eventually, shared, target } from "./harness.js"
import type { Owner } from "./harness.js"

const skip = CHROMIUM ? false : "there is no Chromium on PATH"
const END = "leaves this chat as it is."
const SVG = `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload="top.hasRun = true"><!-- ${"x".repeat(50_000)} --></svg>`

/** A copy of the example that finds the packages of these tests. */
function copyExample(t: Owner): string {
  const folder = mkdtempSync(join(target, "react-chat-"))
  t.after(() => rmSync(folder, { recursive: true }))

  const filter = (path: string) => !["node_modules", "keys", "build"].includes(basename(path))
  cpSync(join(shared, "../../examples/react-chat"), folder, { recursive: true, filter })
  return folder
}

function createKeys(folder: string): string {
  const { publicKey, privateKey } = generateKeyPairSync("ed25519")
  mkdirSync(join(folder, "keys"))

  writeFileSync(join(folder, "keys/private.pem"), privateKey.export({ type: "pkcs8", format: "pem" }))
  writeFileSync(join(folder, "keys/public.pem"), publicKey.export({ type: "spki", format: "pem" }))
  return join(folder, "keys/public.pem")
}

async function start(t: Owner, folder: string, env: Record<string, string>) {
  const backend = new Program(t, ["start.ts"], { cwd: folder, env: { PORT: "0", WORD_MS: "40", ...env } })
  return { backend, url: /http\S+/.exec(await backend.reached("Page:"))![0] }
}

/** A browser of its own, with two tabs on one new chat. The test fails if a page logs a warning of React, or throws. */
async function signIn(t: Owner, url: string, name: string): Promise<[any, any]> {
  const browser = await Browser.start(t)
  const problems: unknown[] = []
  browser.context.on("weberror", (error: any) => problems.push(error.error()))
  browser.context.on("console", (line: any) => /React|hook|key/.test(line.text()) && line.type() === "error" && problems.push(line.text()))
  t.after(() => assert.deepEqual(problems, []))

  const { page } = await browser.open(url)
  await page.getByLabel("Name").fill(name)
  await page.getByLabel("Password").fill(`password of ${name}`)
  await page.getByRole("button", { name: "Continue" }).click()
  await page.getByText("How can I help?").waitFor()

  return [page, (await browser.open(page.url())).page]
}

async function ask(page: any, text: string): Promise<void> {
  await page.getByLabel("Question").fill(text)
  await page.getByLabel("Question").press("Enter")
}

const button = (page: any, name: string) => page.getByRole("button", { name, exact: true })
const texts = (page: any, selector = "article p"): Promise<string[]> => page.locator(selector).allTextContents()

async function shows(pages: any[], expected: RegExp, selector?: string): Promise<void> {
  for (const page of pages) {
    await eventually(() => texts(page, selector).then((all) => expected.test(all.join("|")) || new Error(all.join("|"))), String(expected))
  }
}

test("react: the example with two users on a cluster", { skip }, async (t) => {
  const folder = copyExample(t)
  const cluster = await new Server(t, { kind: "cluster", env: { URSULA_GATEWAY_TOKEN_KEYS: JSON.stringify([createKeys(folder)]) } }).restart()
  const [first, second] = await cluster.gateways()
  const balanced = { url: first!.url, isReady: true }
  const balancer = await Relay.start(t, balanced)

  const { backend, url } = await start(t, folder, { URSULA_URL: balancer.url })
  const [ann, bob] = [await signIn(t, url, "ann"), await signIn(t, url, "bob")]

  await t.test("answers go on in all tabs while a gateway is killed", async () => {
    await Promise.all([ask(ann[0], "<b>secret</b> of Ann"), ask(bob[0], "plan of Bob")])
    await shows([ann[1], bob[1]], /You sent/)

    process.kill(first!.pid, "SIGKILL")
    balanced.url = second!.url

    await shows(ann, new RegExp(`^<b>secret</b> of Ann\\|You sent “<b>secret</b> of Ann”\\. Each [^|]*${END}$`))
    await shows(bob, new RegExp(`^plan of Bob\\|You sent “plan of Bob”\\. Each [^|]*${END}$`))
    await shows(ann, /^<b>secret<\/b> of Ann\|A long chat to scroll through$/, "nav a")
    await shows(bob, /^plan of Bob\|A long chat to scroll through$/, "nav a")

    const [answer] = (await texts(ann[1])).slice(1)
    assert.equal(answer!.replace(/“.*”/, ""), (await texts(bob[0]))[1]!.replace(/“.*”/, ""))
  })

  await t.test("neither user can see the chats of the other", async () => {
    const token = await bob[0].evaluate(`fetch("/api/token").then((response) => response.json())`)
    const client = ursula(balancer.url, { token })
    const id = new URLSearchParams(new URL(ann[0].url()).hash.slice(1)).get("chat")

    await assert.rejects(client.stream(`react-chat/users/ann/${id}`).info(), { code: "forbidden" })
    assert.ok((await client.list("react-chat/")).every((name) => name.startsWith("react-chat/users/bob/")))

    await bob[1].goto(ann[0].url())
    await bob[1].getByText("How can I help?").waitFor()
    await bob[1].getByLabel("Search").fill("secret")
    await bob[1].getByText("No message has this text.").waitFor()
  })

  await t.test("another tab stops an answer about an image, which runs no script", async () => {
    await ann[0].locator("input[type=file]").setInputFiles({ name: "a.svg", mimeType: "image/svg+xml", buffer: Buffer.from(SVG) })
    await ask(ann[0], "and this?")
    await shows([ann[1]], /You sent an image and “and this\?”/)
    await button(ann[1], "Stop").click()
    await button(ann[0], "Send").waitFor()

    await ann[1].reload()
    await ann[1].waitForFunction(`document.querySelector("article img")?.naturalWidth === 9`)
    await eventually(async () => (await texts(ann[0])).join() === (await texts(ann[1])).join())
    assert.equal(await ann[1].evaluate("top.hasRun"), undefined)
  })

  await t.test("a branch has the earlier messages, and outlives its source", async () => {
    await button(ann[0], "Branch").last().click()
    await shows([ann[0]], new RegExp(`^[^|]*\\|[^|]*${END}$`))
    assert.equal(await ann[0].getByLabel("Question").inputValue(), "and this?")

    const [branch, source] = [ann[0].url(), ann[1].url()]
    await ann[0].goto(source)
    await shows([ann[0]], /and this\?/)
    ann[1].once("dialog", (dialog: any) => dialog.accept())
    await button(ann[1], "Delete").click()
    await ann[0].getByText("This chat was deleted.").waitFor()

    await ann[0].goto(branch)
    await shows([ann[0]], /^<b>secret/)
    await shows(ann, /^[^|]*of Ann\|A long chat[^|]*$/, "nav a")
  })

  await t.test("a long chat loads while it is scrolled, and a search leads into it", async () => {
    await bob[0].getByText("A long chat to scroll through").click()
    await shows([bob[0]], /^Question 475:.*Answer 499:[^|]*$/)
    await button(bob[0], "Earlier messages").scrollIntoViewIfNeeded()
    await shows([bob[0]], /^Question 450:/)

    await bob[0].getByLabel("Search").fill("question 333:")
    await bob[0].locator("nav a", { hasText: "Question 333" }).click()
    await shows([bob[0]], /^Question 333:/, "[data-target=true] p")
  })

  await t.test("a page says that it is offline, and recovers", async () => {
    balanced.isReady = false
    await cluster.stop()
    await bob[0].getByText("Offline. Reconnecting…").waitFor()

    balanced.url = (await cluster.restart()).url
    balanced.isReady = true
    await bob[0].getByText("Offline. Reconnecting…").waitFor({ state: "detached" })
  })

  await t.test("a question that cannot be sent stays in its box", async () => {
    assert.equal(backend.stderr, "")
    await backend.killAt("Page:")
    const before = await texts(ann[0])

    await ask(ann[0], "unsent")
    await ann[0].locator("main [role=alert]").waitFor()
    await eventually(async () => (await texts(ann[0])).join() === before.join())
    assert.equal(await ann[0].getByLabel("Question").inputValue(), "unsent")
  })
})

test("react: a worker in Python answers the example, also after a crash", { skip }, async (t) => {
  const [folder, server] = [copyExample(t), await Server.start(t)]
  const env = { URSULA_URL: server.url, PYTHONPATH: join(shared, "../python") }
  const work = () => new Process(t, process.env["URSULA_PYTHON"] ?? "python3", ["worker.py"], { cwd: folder, env })

  const { url } = await start(t, folder, { ...env, ANSWERS: "python" })
  const pages = await signIn(t, url, "ann")
  const worker = work()
  await ask(pages[0], "Who?")
  await shows([pages[0]], /This answer/)

  worker.kill()
  work()
  await shows(pages, /^Who\?\|This answer comes from Python, which has read 1 messages\. $/)
  await eventually(async () => (await ursula(server.url).list("react-chat/jobs/")).length === 0)
})
