// Takes the pictures of `docs/console.md` from the sample streams: `node pictures.js SERVER FOLDER`, after `ursula demo`.
import { chromium } from "playwright-core"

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

await page.emulateMedia({ colorScheme: "dark" })
await open("/stream/demo/runs/support?view=conversation")
await page.getByRole("button", { name: "Next error" }).click()
await page.locator(".turn.failed.current").waitFor()
await page.mouse.move(0, 0)
await take("conversation")
await browser.close()
