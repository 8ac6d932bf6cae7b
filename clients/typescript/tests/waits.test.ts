// A wait of these tests that fails says why.
import assert from "node:assert/strict"
import { test } from "node:test"

import { Server, eventually } from "./lib/processes.js"

test("a failed wait has its last error, and the logs of the servers", async (t) => {
  const server = await Server.start(t)
  await server.stop()
  const error: Error = await eventually(() => assert.fail("no answer"), "the answer").catch((error) => error)
  assert.match(error.message, /^the answer did not come true: .*no answer[^]*\n--- .* dev .*\(ended with SIGKILL\)\n/)
  assert.ok(error.message.includes(server.url), error.message)
})
