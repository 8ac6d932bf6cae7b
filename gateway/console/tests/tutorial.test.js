// Follows `docs/start/tutorial.md` with its own commands and files. With `PICTURES=FOLDER`, it also takes the pictures of that page.

import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"
import { fileURLToPath } from "node:url"

import { CHROMIUM, launch, newPage } from "./lib/browser.js"
import { Dev, Owner, Process, eventually, serve, temporaryFolder } from "./lib/server.js"
import { Tab } from "./lib/tab.js"

const ROOT = fileURLToPath(new URL("../../..", import.meta.url))

test("the tutorial leads from an empty server to a repaired run", { skip: !CHROMIUM && "there is no Chromium on PATH" }, async (t) => {
  const owner = Owner.of(t)
  const dev = await Dev.start(owner)
  const browser = await launch(owner)
  const folder = temporaryFolder(owner)
  const text = readFileSync(join(ROOT, "docs/start/tutorial.md"), "utf8").replaceAll("http://127.0.0.1:4437", dev.url)
  const blocks = (language) => Array.from(text.matchAll(new RegExp(`^\`\`\`${language}\n([^]*?)^\`\`\`$`, "gm")), ([, block]) => block)
  const { PICTURES } = process.env
  const take = (part, name) => PICTURES && part.screenshot({ path: join(PICTURES, `${name}.png`), caret: "hide" })

  for (const commands of blocks("sh")) execFileSync("bash", ["-ec", commands], { stdio: "pipe" })
  const pages = await serve(owner, (_, response) => response.setHeader("content-type", "text/html").end(blocks("html")[0]))
  writeFileSync(join(folder, "agent.py"), blocks("python")[0])
  const command = `exec env ${blocks("text")[0].replace("agent.py", join(folder, "agent.py"))}`
  void new Process(owner, "bash", ["-c", command], { cwd: ROOT, env: { PYTHONDONTWRITEBYTECODE: "1" } })

  const chat = await browser.newPage({ viewport: { width: 720, height: 290 }, deviceScaleFactor: 1.5 })
  const lines = ["assistant: Where are you going?"]
  const shows = (...more) => (lines.push(...more), eventually(async () => assert.deepEqual(await chat.locator("p").allInnerTexts(), lines)))
  const ask = async (city) => (await chat.getByPlaceholder("Name a city").fill(city), chat.getByRole("button").click())
  await chat.goto(`${pages}/chat.html`)
  await shows()
  await ask("Oslo")
  await chat.getByText("Let me look.").waitFor()
  await chat.reload()
  await shows("user: Oslo", "assistant: Let me look.", "tool: snow, -4 °C", "assistant: Enjoy Oslo!")
  await take(chat, "chat")
  await ask("Viena")
  await shows("user: Viena", "assistant: Let me look.", "tool: Error: no city is called Viena", "assistant: Sorry, that has failed.")

  const page = await newPage(owner, browser, dev.url, { viewport: { width: 1200, height: 760 } })
  const tab = new Tab(page, dev.url)
  await tab.go()
  await tab.link("Failed").click()
  await tab.link("Weather in Viena").click()
  await tab.button("Next error").click()
  await tab.sees("no city is called Viena", page.locator(".turn.failed.current"))
  await take(page, "error")
  await page.locator(".turn.user").getByText("Viena").click()
  await page.locator(".turn.user.current").waitFor()
  await tab.button("Fork here").click()
  await tab.dialog.getByLabel("Edit this message").check()
  await tab.dialog.locator("textarea").fill("Vienna")
  await take(tab.dialog, "fork")
  await tab.button("Create fork").click()
  await tab.link("Open the fork").click()
  await tab.sees("Enjoy Vienna!")

  await chat.evaluate(() => (location.hash = "trip-fork"))
  lines.splice(-4)
  await shows("user: Vienna", "assistant: Let me look.", "tool: sun, 21 °C", "assistant: Enjoy Vienna!")
})
