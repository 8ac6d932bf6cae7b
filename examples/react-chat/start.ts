// Serves the page and the backend.
import { serve } from "@hono/node-server"
import { serveStatic } from "@hono/node-server/serve-static"
import { build } from "esbuild"
import { Hono } from "hono"

import { PUBLIC_KEY, URSULA_URL } from "./backend/access.ts"
import { api, chats } from "./backend/api.ts"

const FLUSH_MS_MAX = 5000

await build({
  entryPoints: ["page/main.tsx", "page/style.css"],
  bundle: true,
  format: "esm",
  jsx: "automatic",
  outdir: "build",
  define: { URSULA_URL: JSON.stringify(URSULA_URL) },
  tsconfigRaw: {},
})

const app = new Hono()
app.route("/api", api)
app.get("/build/*", serveStatic())
app.get("/", serveStatic({ path: "page/index.html" }))

const { status } = await fetch(new URL("/default?list&limit=1", URSULA_URL))
if (status !== 401) console.log(`This server checks no access tokens. To keep users apart, start it with: --token-keys ${PUBLIC_KEY}`)

const server = serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(process.env["PORT"] || 8004) }, ({ port }) => {
  console.log(`Page:    http://127.0.0.1:${port}/`)
  console.log("Ctrl-C ends the example.")
})

server.on("error", (error) => {
  console.error(`Cannot serve the page: ${error.message}. PORT names another port.`)
  process.exit(1)
})

// Running answers end first, unless that takes long.
process.on("SIGINT", () => {
  setTimeout(() => process.exit(0), FLUSH_MS_MAX)
  void chats.flush().catch(console.error).then(() => process.exit(0))
})
