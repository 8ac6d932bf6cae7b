// What a user does and sees in a tab of the console. Each method waits for its condition.

import assert from "node:assert/strict"

import { BUCKET, encode, eventually } from "./server.js"

export class Tab {
  constructor(page, base) {
    this.page = page
    this.base = base
    this.details = page.getByRole("region", { name: "Details" })
    this.dialog = page.getByRole("dialog")
    this.rows = page.locator(".rows .row")
  }

  /** Opens the address of the server, which leads to the console. The files of `src` cannot be served after a redirect. */
  async enter() {
    await this.page.goto(`${this.base}/${process.env.CONSOLE_FROM_SOURCE ? "console/" : ""}`)
  }

  /** Goes to a place in the bucket. If the console is open, it keeps its token. */
  async go(place = "") {
    const url = `${this.base}/console/#/${BUCKET}${place}`
    if (this.page.url() === "about:blank") return void (await this.page.goto(url))
    // The listener of the console comes first, and removes the old screen.
    const change = (url) =>
      new Promise((resolve) => {
        if (location.href === url) return resolve()
        addEventListener("hashchange", () => resolve(), { once: true })
        location.assign(url)
      })
    await this.page.evaluate(change, url)
  }

  open(name, query = {}) {
    const text = String(new URLSearchParams(query))
    return this.go(`/stream/${encode(name)}${text && `?${text}`}`)
  }

  button(name, within = this.page) {
    return within.getByRole("button", { name, exact: true })
  }

  link(name) {
    return this.page.getByRole("link", { name, exact: true })
  }

  /** Waits until the visible text of the page, or of a part of it, has a text or matches a pattern. */
  sees(wanted, within = this.page.locator("body")) {
    return eventually(async () => {
      const text = (await within.allInnerTexts()).join("\n")
      assert.ok(typeof wanted === "string" ? text.includes(wanted) : wanted.test(text), `${wanted} is not in: ${text.slice(0, 1500)}`)
    })
  }

  /** Waits until the row of a record is the current one, and is in view. */
  isAt({ next }) {
    const current = () => {
      const row = document.querySelector(".rows [aria-selected=true]")
      const [own, list] = [row, row?.closest(".scroller")].map((element) => element?.getBoundingClientRect())
      return row && own.bottom > list.top && own.top < list.bottom ? row.id : "no current row in view"
    }
    return eventually(async () => assert.equal(await this.page.evaluate(current), `event-${next}`))
  }

  /** Waits until the address has a parameter. */
  hasInUrl(name, value) {
    return eventually(() => assert.equal(new URLSearchParams(this.page.url().split("?")[1]).get(name), value))
  }

  /** Waits until the list, which must fit into the pane, has exactly the rows of these records. */
  hasRows(records) {
    const expected = records.map(({ next }) => `event-${next}`)
    return eventually(async () => assert.deepEqual(await this.rows.evaluateAll((rows) => rows.map((row) => row.id)), expected))
  }

  /** Scrolls through a list that no longer changes, and returns the offset after each row. */
  async allRows() {
    await this.page.keyboard.press("Home")
    await eventually(() => assert.match(this.page.url(), /[?&]at=/))
    const ids = await this.page.evaluate(async () => {
      const [scroller, found] = [document.querySelector(".scroller"), []]
      const height = scroller.querySelector(".row").offsetHeight
      const count = Math.round(scroller.firstElementChild.offsetHeight / height)
      for (let wanted = 0; wanted < count; wanted = found.findIndex((id) => !id) < 0 ? found.length : found.findIndex((id) => !id)) {
        scroller.scrollTop = wanted * height
        await new Promise((resolve) => setTimeout(resolve, 10))
        for (const row of scroller.querySelectorAll(".row")) found[Math.round(row.offsetTop / height)] = row.id
      }
      return found
    })
    return ids.map((id) => id.replace("event-", ""))
  }

  /** Types a token into the form, which must be open. */
  async useToken(token) {
    await this.page.getByLabel("Token", { exact: true }).fill(token)
    await this.button("Use token").click()
  }
}
