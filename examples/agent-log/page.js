import { ursula } from "ursula-client"

const client = ursula(globalThis.URSULA_URL ?? "http://127.0.0.1:4437")
/** @type {import("ursula-client").Stream<import("./agent.mjs").Entry>} */
const run = client.stream(`agent/${location.hash.slice(1) || "run-1"}`)
document.querySelector("h1").textContent = run.name

// A browser does not load the page again if only the part after # changes.
addEventListener("hashchange", () => location.reload())

const button = document.querySelector("button")
button.addEventListener("click", () => run.append({ stop: true }))

/** @type {(key: string, value: unknown) => unknown} */
const withBigInts = (_, value) => (typeof value === "bigint" ? String(value) : value)

for await (const { data, time } of run.follow()) {
  const line = document.createElement("li")
  line.dataset.time = time?.toLocaleTimeString() ?? ""
  line.textContent = data.stop ? "stop!" : (data.text ?? data.end ?? JSON.stringify(data, withBigInts))
  document.querySelector("ol").append(line)

  if (!data.stop) button.disabled = "end" in data
}
