// The library on Bun and Deno.
import assert from "node:assert/strict"
import { execFile } from "node:child_process"
import { test } from "node:test"
import { promisify } from "node:util"

import { PATIENCE_MS } from "../../testing/node/processes.mts"
import { Proxy } from "../../testing/node/proxies.mts"
import { Server } from "../../testing/node/servers.mts"
import { scenarios, withPackages } from "./programs/scenarios.js"

const FLAGS = { bun: ["--no-install"], deno: ["--no-lock", "--allow-net=127.0.0.1"] }
const NO_REPORTS = { DO_NOT_TRACK: "1", DENO_NO_UPDATE_CHECK: "1" }

for (const [runtime, flags] of Object.entries(FLAGS)) {
  async function run(url: string, scenario: string, settings = {}): Promise<void> {
    const permissions = runtime === "deno" && scenario in withPackages ? ["--allow-env", "--allow-sys=hostname"] : []
    const args = ["run", ...flags, ...permissions, "target/programs/main.js", url, scenario]
    const options = { env: { ...process.env, ...NO_REPORTS, ...settings }, timeout: PATIENCE_MS }
    const { stdout, stderr } = await promisify(execFile)(`node_modules/.bin/${runtime}`, args, options)
    assert.deepEqual([stdout, stderr], ["passed\n", ""])
  }

  test(runtime, async (t) => {
    const server = await Server.start(t)
    const { url } = await Proxy.start(t, server.url)
    for (const name of Object.keys(scenarios)) await t.test(name, () => run(url, name))
  })

  test(`${runtime} appends beside 300 live readers, with the setting of the README`, async (t) => {
    const { url } = await Server.start(t)
    await run(url, "many readers", { BUN_CONFIG_MAX_HTTP_REQUESTS: "10000" })
  })
}
