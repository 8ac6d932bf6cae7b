// Edits a message in a fork, as a user of the console does: `node fork.js SERVER STREAM OLD NEW`. An empty text leaves it out.
// The tests of the modules for agent frameworks run it. It prints the line that resumes there, and the messages and the state that the
// console shows of the fork.

import { launch, newPage } from "./browser.js"
import { Owner } from "./server.js"
import { Tab } from "./tab.js"

const [base, name, before, after] = process.argv.slice(2)
const owner = new Owner()
try {
  const page = await newPage(owner, await launch(owner), base)
  const tab = new Tab(page, base)
  await tab.open(name)
  await page.locator(".turn.message").getByText(before, { exact: true }).click()
  await page.locator(".turn.current").waitFor()
  await tab.button("Fork here").click()
  await tab.dialog.getByLabel(after ? "Edit this message" : "Leave it out").check()
  if (after) await tab.dialog.locator("textarea").fill(after)
  await tab.button("Create fork").click()
  const line = await tab.dialog.locator("pre").innerText()
  await tab.link("Open the fork").click()
  await tab.sees("fork of")
  await tab.button("State").click()
  await tab.button("Raw").click()
  const state = JSON.parse(await tab.details.locator("pre").innerText())
  console.log(JSON.stringify({ line, state, messages: await page.locator(".turn.message .prose").allInnerTexts() }))
} finally {
  await owner.end()
}
