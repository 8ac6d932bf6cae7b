// Takes the pictures of `docs/start/console.md` from the sample streams: `node pictures.js SERVER FOLDER`, after `ursula demo`.
import { spawn } from "node:child_process"
import { fileURLToPath } from "node:url"

import { chromium } from "playwright-core"

import { NAME, requestOf, support } from "./tests/lib/support.js"

const [server, folder] = process.argv.slice(2)
const browser = await chromium.launch({ executablePath: "/usr/bin/chromium" })
const page = await browser.newPage({ viewport: { width: 1440, height: 868 }, deviceScaleFactor: 1.5 })
const open = (place) => page.goto(`${server}/console/#/default${place}`)
const take = (name) => page.screenshot({ path: `${folder}/${name}.png`, caret: "hide" })

await open("/stream/demo/orders/1042?tab=state")
await page.locator(".tree").getByText('"AU"').click()
await page.locator(".found").waitFor()
await page.locator(".marked", { hasText: "AU" }).waitFor()
await page.mouse.move(0, 0)
await take("stream")

await page.getByRole("button", { name: "Fork here" }).click()
await page.getByLabel("Replace it").check()
const editor = page.locator("textarea")
await editor.fill((await editor.inputValue()).replace("AU", "AT"))
await page.getByLabel("Append a copy").check()
await page.getByRole("button", { name: "Create fork" }).click()
await page.getByRole("link", { name: "Compare both" }).click()
await page.locator(".sides").waitFor()
await page.locator(".card-body .changes").waitFor()
await take("compare")

await open("/stream/demo/runs/rounding?tab=none")
await page.setViewportSize({ width: 1240, height: 1050 })
await page.getByText("47 passed").waitFor()
await page.mouse.move(0, 0)
await take("conversation")

const headers = { "Content-Type": "application/json" }
await fetch(`${server}/default/__ds/otlp/v1/traces`, { method: "POST", headers, body: requestOf(support()) })
await page.setViewportSize({ width: 1360, height: 720 })
await open(`/stream/${NAME}`)
await page.getByRole("button", { name: "Input and output" }).last().click()
await page.getByRole("region", { name: "Output" }).waitFor()
await page.getByRole("link", { name: "Whole conversation" }).waitFor()
await page.mouse.move(0, 0)
await take("span")

const near = (path) => fileURLToPath(new URL(path, import.meta.url))
const env = { ...process.env, PYTHONPATH: near("../../clients/python") }
const worker = spawn("python3", [near("tests/lib/worker.py"), server], { env, stdio: "ignore" })
const order = { ...headers, "Stream-Attributes": '{"status":"running"}' }
await fetch(`${server}/default/orders/7`, { method: "PUT", headers: order, body: '{"type":"placed","sleep":8,"failures":9}' })
await page.setViewportSize({ width: 1360, height: 770 })
await open("/stream/orders/7?tab=none")
await page.locator(".timeline", { hasText: /refused call 5.*next attempt/ }).waitFor({ timeout: 120_000 })
await take("workflow")
worker.kill()

await open("/stream/demo/runs/rounding?tab=none")
await page.getByText("47 passed").waitFor()
await page.emulateMedia({ colorScheme: "dark" })
await page.setViewportSize({ width: 1440, height: 660 })
await page.getByRole("button", { name: "Timeline" }).click()
await page.locator(".lane").first().waitFor()
await page.mouse.move(0, 0)
await take("timeline")
await browser.close()
