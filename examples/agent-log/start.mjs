// Serves the page, and runs the agent once.
import { once } from "node:events"
import * as esbuild from "esbuild"

const FLUSH_MS_MAX = 5000

const url = process.env.URSULA_URL || "http://127.0.0.1:4437"
const port = Number(process.env.PORT || 8001)
const name = (process.argv[2] ?? "run-1").split("/").map(encodeURIComponent).join("/")

// After Ctrl-C the agent stores its last events, unless the server is away.
const interrupted = once(process, "SIGINT")
process.on("SIGINT", () => setTimeout(() => process.exit(1), FLUSH_MS_MAX))

const pageUrl = await servePage()
const consoleUrl = new URL(`/console/#/default/stream/agent/${name}`, url)
console.log(`Page:    ${pageUrl}/#${name}`)
console.log(`Console: ${consoleUrl}`)
console.log("Ctrl-C ends the example.")

await import("./agent.mjs")
console.log("The agent has ended. The page stays open until Ctrl-C.")

await interrupted
process.exit(0)

/**
 * Serves this folder, and bundles the script anew at each load of the page.
 * @returns {Promise<string>} the URL
 */
async function servePage() {
  const bundler = await esbuild.context({
    entryPoints: ["page.js"],
    bundle: true,
    format: "esm",
    outdir: "build",
    write: false,
    define: { "globalThis.URSULA_URL": JSON.stringify(url) },
  })

  try {
    const served = await bundler.serve({ servedir: ".", host: "127.0.0.1", port })
    return `http://127.0.0.1:${served.port}`
  } catch (error) {
    console.error(`Cannot serve the page: ${error.message}. PORT names another port.`)
    process.exit(1)
  }
}
