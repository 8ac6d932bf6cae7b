// Serves the page. The editors talk only to Ursula.
import * as esbuild from "esbuild"

const url = process.env.URSULA_URL || "http://127.0.0.1:4437"
const port = Number(process.env.PORT || 8002)

process.on("SIGINT", () => process.exit(0))

const pageUrl = await servePage()
const consoleUrl = new URL("/console/#/default/stream/notes/todo", url)
console.log(`Page:    ${pageUrl}/#todo`)
console.log(`Console: ${consoleUrl}`)
console.log("Open the page in two windows, and type. Ctrl-C ends the example.")

/**
 * Serves this folder, and bundles the script anew at each load of the page.
 * @returns {Promise<string>} the URL
 */
async function servePage() {
  const bundler = await esbuild.context({
    entryPoints: ["editor.js"],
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
