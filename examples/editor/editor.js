import { defaultKeymap } from "@codemirror/commands"
import { EditorView, keymap, lineNumbers, placeholder } from "@codemirror/view"
import { ursula } from "ursula-client"
import { YjsProvider, readHistory } from "ursula-client/yjs"
import { yCollab, yUndoManagerKeymap } from "y-codemirror.next"
import * as Y from "yjs"

const HISTORY_DELAY_MS = 500

/** The address has the name with escapes, such as %20 for a space. */
const chosen = location.hash.slice(1).replace(/(%[\da-f]{2})+/gi, decodeURIComponent)
const name = `notes/${chosen || "untitled"}`
const client = ursula(globalThis.URSULA_URL ?? "http://127.0.0.1:4437", { patienceMs: Infinity, onRetry: showOutage })
document.querySelector("h1").textContent = name

const doc = new Y.Doc()
const provider = new YjsProvider(client, name, doc, { onStatus: showStatus, onSkipped: showDamage })
const user = { name: `Guest ${doc.clientID % 100}`, color: `hsl(${doc.clientID % 360} 80% 35%)` }
provider.awareness.setLocalStateField("user", user)

const extensions = [
  lineNumbers(),
  EditorView.lineWrapping,
  placeholder("Type here, and in a second window."),
  keymap.of([...yUndoManagerKeymap, ...defaultKeymap]),
  yCollab(doc.getText("body"), provider.awareness),
]
const editor = new EditorView({ parent: document.querySelector("main"), extensions })
editor.focus()

// The browser asks before it leaves a page with edits that are not stored.
addEventListener("beforeunload", (event) => {
  if (provider.status !== "saved") event.preventDefault()
})

// A browser does not load the page again if only the part after # changes.
addEventListener("hashchange", () => location.reload())

const details = document.querySelector("details")
details.addEventListener("toggle", refreshHistory)
doc.on("update", refreshHistory)

/** @type {ReturnType<typeof setTimeout> | undefined} */
let historyTimer

function refreshHistory() {
  clearTimeout(historyTimer)
  if (details.open) historyTimer = setTimeout(() => showHistory().catch(showHistoryError), HISTORY_DELAY_MS)
}

/** @param {Error} error */
async function showOutage(error) {
  const outage = document.querySelector("#outage")
  const isShown = outage.textContent !== ""
  outage.textContent = `Ursula does not answer: ${error.message}. Your edits are saved when it is back.`
  if (isShown) return

  // Any answer ends the outage, also that the document does not exist.
  const stream = client.stream(name)
  await stream.info().catch(() => {})
  outage.textContent = ""
}

/** @type {import("ursula-client/yjs").YjsOptions["onStatus"]} */
function showStatus(status, error) {
  document.querySelector("output").value = error instanceof Error ? `${status}: ${error.message}` : status
}

/** Edits that build on a damaged one cannot be applied either. */
function showDamage() {
  document.querySelector("#damage").textContent = "An event of this document is damaged, so some edits may be missing."
}

/** The slider gets one version for each keystroke. */
async function showHistory() {
  await provider.flush()
  const history = await readHistory(client, name)
  const newest = history.versions.length - 1
  if (newest < 0) return

  const slider = document.querySelector("input")
  const showsNewest = slider.disabled || slider.value === slider.max
  slider.max = String(newest)
  if (showsNewest) slider.valueAsNumber = newest
  slider.disabled = false

  function showVersion() {
    const version = slider.valueAsNumber
    document.querySelector("time").textContent = history.versions[version].time?.toLocaleString() ?? "earlier"
    document.querySelector("pre").textContent = history.at(version).getText("body").toString()
  }
  slider.oninput = showVersion
  showVersion()
}

/** @param {Error} error */
function showHistoryError(error) {
  document.querySelector("pre").textContent = error.message
}
