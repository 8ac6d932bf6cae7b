// The shell: navigation, the token, the theme, and the screen that the URL names.

import { listBuckets, permits } from "./api/bucket.js"
import { writeDemo } from "./api/demo.js"
import { Server, hasStatus } from "./api/server.js"
import { clock, shellWord } from "./lib/format.js"
import { Latest, detach, isAbort, overdue, poll, sleep } from "./lib/tasks.js"
import { clusterScreen } from "./screens/cluster.js"
import { compareScreen } from "./screens/compare.js"
import { conversationScreen } from "./screens/conversation.js"
import { foldsScreen } from "./screens/folds.js"
import { streamScreen } from "./screens/stream.js"
import { streamsScreen } from "./screens/streams.js"
import { topScreen } from "./screens/top.js"
import { workersScreen } from "./screens/workers.js"
import { importFiles } from "./stream/import.js"
import { div, h, onSubmit, render, span, takesKeys } from "./ui/dom.js"
import { go, link, parseRoute, streamLink } from "./ui/links.js"
import {
  button,
  codeBlock,
  emptyState,
  failure,
  icon,
  iconButton,
  input,
  loading,
  messageOf,
  note,
  openDialog,
  submitButton,
} from "./ui/parts.js"

/**
 * @typedef {import("./ui/links.js").Context} Context
 * @typedef {import("./ui/links.js").Screen} Screen
 */

/** All modules load at once: a browser never repeats an import that failed while the server was away. */
const SCREENS = new Map([
  ["", streamsScreen],
  ["stream", streamScreen],
  ["conversation", conversationScreen],
  ["compare", compareScreen],
  ["folds", foldsScreen],
  ["workers", workersScreen],
  ["top", topScreen],
  ["cluster", clusterScreen],
])
const TABS = { "": "Streams", compare: "Compare", folds: "Folds", workers: "Workers", top: "Top", cluster: "Cluster" }
const KEYS = [
  ["← → ↑ ↓", "Step by one event"],
  ["Page Up, Page Down", "Step by twenty events"],
  ["Home, End", "Go to the first event; follow the tail"],
  ["Space", "Play or pause"],
  ["1 2 3", "Show the event, the state or the change"],
  ["C", "Switch between events and the conversation or document"],
  ["T", "Show the timeline"],
  ["I", "Open or close the inspector"],
  ["E", "Go to the next error"],
  ["F", "Fork here"],
  ["/", "Search or filter"],
  ["?", "Show these keys"],
]
/** This request also notices a lost server on the screens that send no other. */
const BUCKETS_EVERY_MS = 5000
const THEME_KEY = "ursula-console-theme"

const server = new Server(new URL("../", import.meta.url))
const forever = new AbortController().signal
const visits = new Latest(forever)
const [header, banners, main] = [h("header", { class: "top" }), h("aside", { "aria-label": "Connection" }), h("main", { tabindex: -1 })]
/**
 * Unknown without a token, on a server that needs one.
 * @type {import("./api/bucket.js").Bucket[] | undefined}
 */
let buckets
/** @type {Screen | undefined} */
let screen
let isEnteringToken = false
/** @type {unknown} */
let problem

/** How far each place of the history was scrolled. @type {Map<string, number>} */
const scrolls = new Map()
const SCROLLS_MAX = 50

/** A list needs some time until it is long enough. @param {number} top @param {AbortSignal} signal */
async function scrollBack(top, signal) {
  for (let tries = 0; tries < 100 && main.scrollHeight - main.clientHeight < top; tries++) await sleep(30, signal)
  main.scrollTop = top
}

async function visit() {
  const wasSearching = document.activeElement?.matches(".search input")
  const signal = visits.begin()
  const route = parseRoute(location.hash)
  screen = undefined
  drawShell()
  main.replaceChildren(loading())
  const listing = listBuckets(server, signal).then(
    (listed) => void (buckets = listed),
    (error) => void (isAbort(error) || (buckets = hasStatus(error, 401) ? undefined : buckets)),
  )
  void listing.then(() => (drawShell(), screen?.draw?.()))
  if (!route.bucket) {
    await listing
    if (signal.aborted) return
    if (buckets?.length === 0) return main.replaceChildren(page("No bucket", "The token permits nothing in any bucket that exists."))
    route.bucket = buckets?.find(({ bucket }) => bucket === "default")?.bucket ?? buckets?.[0]?.bucket ?? "default"
    // Without a token, the choice is made again when there is one.
    if (buckets) history.replaceState(null, "", link(route.bucket))
  }
  try {
    const build = SCREENS.get(route.screen)
    if (!build) return main.replaceChildren(page("No such page", "The address names no screen of the console."))
    /** @type {Context["may"]} */
    const may = (permission, name) =>
      buckets?.some((bucket) => bucket.bucket === route.bucket && permits(bucket, permission, name)) ?? false
    const keepsDeleted = () => buckets?.find(({ bucket }) => bucket === route.bucket)?.keep_deleted
    const chooseFiles = () => h("input", { type: "file", multiple: true, onchange: (event) => store(event.currentTarget.files) }).click()
    screen = build({ server, route, signal, may, keepsDeleted, chooseFiles, startDemo: () => detach(startDemo(route.bucket), report) })
    main.replaceChildren(screen.element)
    const search = wasSearching && main.querySelector(".search input")
    ;(search instanceof HTMLElement ? search : main).focus()
    // A link makes a new entry of the history, which has no state yet.
    if (history.state === null) history.replaceState(String(Math.random()), "")
    detach(scrollBack(scrolls.get(history.state) ?? 0, signal), report)
    document.title = `${screen.title} · Ursula`
    drawShell()
  } catch (error) {
    main.replaceChildren(div("page", h("h1", {}, "This page cannot be shown"), failure(error)))
  }
}

async function refreshBuckets() {
  const { tokenChanges } = server
  const listed = await listBuckets(server, forever)
  if (server.tokenChanges !== tokenChanges || JSON.stringify(listed) === JSON.stringify(buckets)) return

  buckets = listed
  drawShell()
  screen?.draw?.()
}

/** @param {string} title @param {string} text */
const page = (title, text) => div("page", emptyState(title, note(text)))

/** The live run goes on while the user looks around. @param {string} bucket */
async function startDemo(bucket) {
  await writeDemo(server, bucket, forever, (name) => go(streamLink({ bucket, name }, { view: "conversation" })))
}

/** @param {FileList | undefined} files */
function store(files) {
  if (files?.length) importFiles(server, parseRoute(location.hash).bucket || "default", [...files], visits.signal)
}

/** @param {unknown} error */
function report(error) {
  problem = error
  drawShell()
}

function drawShell() {
  const route = parseRoute(location.hash)
  const bucket = route.bucket || "default"
  const current = /^(stream|conversation)$/.test(route.screen) ? "" : route.screen
  const names = [...new Set([...(buckets ?? []).map((listed) => listed.bucket), bucket])]
  const options = names.map((name) => h("option", { value: name }, name))
  /** @param {{ currentTarget: HTMLSelectElement }} event */
  const onchange = (event) => go(link(event.currentTarget.value, current === "compare" ? "" : current))
  const tabs = Object.entries(TABS).map(([name, label]) =>
    h("a", { href: link(bucket, name), "aria-current": name === current ? "page" : undefined }, label),
  )
  const enterToken = () => {
    isEnteringToken = !isEnteringToken
    drawShell()
    banners.querySelector("input")?.focus()
  }
  render(
    header,
    h("a", { class: "brand", href: link(bucket) }, "Ursula"),
    h("select", { "aria-label": "Bucket", onchange, onkeydown: openOnArrow }, options),
    h("nav", { "aria-label": "Screens" }, tabs),
    button([icon("terminal"), "Copy as curl"], showCurl, { class: "button quiet", disabled: !screen }),
    iconButton("key", server.hasToken ? "Change the token" : "Use a token", enterToken),
    iconButton("theme", "Switch between light and dark", switchTheme),
    iconButton("keyboard", "Keyboard shortcuts", showKeys),
  )
  const select = header.querySelector("select")
  if (select) select.value = bucket

  const isOld = server.trouble !== undefined || server.tokenProblem !== undefined || overdue.figures.size > 0
  main.classList.toggle("old", isOld)
  main.classList.toggle("waits", server.tokenProblem !== undefined)
  render(
    banners,
    div("", (isEnteringToken || server.tokenProblem !== undefined) && tokenForm(bucket)),
    h("div", { role: "status" }, isOld && oldDataNotice()),
    problem !== undefined &&
      failure(
        problem,
        iconButton("close", "Dismiss", () => report(undefined)),
      ),
  )
}

/** In a closed menu, an arrow key would choose the next bucket, and leave the screen. @param {KeyboardEvent} event */
function openOnArrow(event) {
  const menu = event.currentTarget
  if (!event.key.startsWith("Arrow") || !(menu instanceof HTMLSelectElement) || !menu.showPicker) return

  event.preventDefault()
  menu.showPicker()
}

/** Why the screen is grey. The form for a token says so by itself. */
function oldDataNotice() {
  if (server.trouble === undefined && server.tokenProblem !== undefined) return undefined

  const text = server.trouble
    ? `${messageOf(server.trouble)} Reconnecting… This screen is as of ${clock(server.currentAt).slice(0, 8)}.`
    : "Waiting for the server… The figures on this screen are old."
  return div("callout warn", span("spinner"), text)
}

/** @param {string} bucket */
function tokenForm(bucket) {
  const onsubmit = onSubmit((value, form) => {
    const token = value("token")
      .trim()
      .replace(/^Bearer\s+/i, "")
    if (!/^[\x21-\x7e]*$/.test(token)) return report("A token has only letters, digits and punctuation of ASCII.")
    form.reset()
    ;[isEnteringToken, problem, buckets] = [false, undefined, undefined]
    server.setToken(token)
    // Nothing that another token has read stays on the screen. The URL has the position.
    void visit()
  })
  return h(
    "form",
    { class: "callout token", onsubmit },
    icon("key"),
    h(
      "span",
      { class: "grow", role: "alert" },
      server.tokenProblem ?? "Paste a token, or nothing to forget the present one.",
      span("muted", " It stays in the memory of this tab. The operator makes one with "),
      h("code", {}, `ursula token create --key KEY.pem --allow read --bucket ${shellWord(bucket)}`),
    ),
    input({ type: "password", name: "token", "aria-label": "Token", placeholder: "Token" }),
    submitButton("Use token"),
  )
}

function showCurl() {
  const blocks = (screen?.requests() ?? []).map((request) => codeBlock(server.curl(request)))
  openDialog("Copy as curl", visits.signal).show(
    note("The console uses only the public HTTP API. These requests return what this screen shows."),
    blocks,
  )
}

function showKeys() {
  const rows = KEYS.flatMap(([keys, effect]) => [h("dt", {}, h("kbd", {}, keys)), h("dd", {}, effect)])
  openDialog("Keyboard shortcuts", visits.signal).show(h("dl", { class: "facts" }, rows))
}

/** Browsers can refuse storage; the theme then lasts for this page. @param {string} [theme] */
function applyTheme(theme) {
  if (theme) document.documentElement.dataset["theme"] = theme
  try {
    if (theme) localStorage.setItem(THEME_KEY, theme)
    else document.documentElement.dataset["theme"] = localStorage.getItem(THEME_KEY) ?? ""
  } catch {
    // The theme of the system applies.
  }
}

function switchTheme() {
  const theme = document.documentElement.dataset["theme"] || (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light")
  applyTheme(theme === "dark" ? "light" : "dark")
}

main.addEventListener("scroll", () => {
  if (main.scrollTop > 0 || main.scrollHeight > main.clientHeight) scrolls.set(history.state, main.scrollTop)
  if (scrolls.size > SCROLLS_MAX) scrolls.delete(scrolls.keys().next().value ?? "")
})
for (const type of /** @type {const} */ (["dragover", "dragleave", "drop"])) {
  document.addEventListener(type, (event) => {
    if (!event.dataTransfer?.types.includes("Files")) return
    event.preventDefault()
    document.body.classList.toggle("dropping", type === "dragover")
    if (type === "drop") store(event.dataTransfer.files)
  })
}
document.addEventListener("keydown", (event) => {
  if (event.key === "Escape" && document.activeElement?.matches(".search input")) return main.focus()
  if (!(event.target instanceof Element) || takesKeys(event.target) || event.ctrlKey || event.metaKey) return
  const search = main.querySelector(".search input")
  if (event.key === "?") showKeys()
  else if (event.key === "/" && search instanceof HTMLElement) search.focus()
  else return
  event.preventDefault()
})
server.addEventListener("status", () => {
  // A dialog would cover the field for the token.
  if (server.tokenProblem) document.querySelector("dialog")?.close()
  drawShell()
})
overdue.addEventListener("change", drawShell)
addEventListener("hashchange", visit)
applyTheme()
document.body.append(header, banners, main)
void visit()
// Each screen reports its own refusals.
setTimeout(() => poll(BUCKETS_EVERY_MS, forever, refreshBuckets, () => undefined), BUCKETS_EVERY_MS)
