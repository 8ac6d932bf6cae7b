import { ursula } from "ursula-client"

const RESTART_MS = 2000

/** The address has the name with escapes, such as %20 for a space. */
const chosen = location.hash.slice(1).replace(/(%[\da-f]{2})+/gi, decodeURIComponent)
const client = ursula(globalThis.URSULA_URL ?? "http://127.0.0.1:4437", { patienceMs: Infinity, onRetry: showOutage })
/** @type {import("ursula-client").Stream<import("./agent.mjs").Entry>} */
const run = client.stream(`agent/${chosen || "run-1"}`)
document.querySelector("h1").textContent = run.name

// A browser does not load the page again if only the part after # changes.
addEventListener("hashchange", () => location.reload())

const problem = document.querySelector("aside")
const list = document.querySelector("ol")
const button = document.querySelector("button")
button.addEventListener("click", () => run.append({ stop: true }).catch(showProblem))

/** @type {(key: string, value: unknown) => unknown} */
const withBigInts = (_, value) => (typeof value === "bigint" ? String(value) : value)

/** @type {Promise<unknown> | undefined} */
let reconnection

start()

/** The client survives outages by itself. After any other error, such as a deleted log, the page begins again. */
function start() {
  showLog().catch((error) => {
    showProblem(error)
    setTimeout(start, RESTART_MS)
  })
}

async function showLog() {
  const exists = await waitForServer()
  if (!exists) problem.textContent = "There is no such log: it was deleted, or its agent has not begun."

  list.replaceChildren()
  list.hidden = false
  button.disabled = true

  for await (const { data, time } of run.follow()) {
    const line = document.createElement("li")
    line.dataset.time = time?.toLocaleTimeString() ?? ""
    line.textContent = data.stop ? "stop!" : (data.text ?? data.end ?? JSON.stringify(data, withBigInts))
    list.append(line)
    if (list.childElementCount === 1) problem.textContent = ""

    if (!data.stop) button.disabled = "end" in data
  }
}

/** Any answer will do, also that the log does not exist yet. */
async function waitForServer() {
  const exists = await run.info().then(Boolean, () => false)
  problem.textContent = ""
  reconnection = undefined

  return exists
}

/** @param {Error} error */
function showOutage(error) {
  problem.textContent = `Ursula does not answer: ${error.message}`
  reconnection ??= waitForServer()
}

/** @param {Error} error */
function showProblem(error) {
  problem.textContent = error.message
}
