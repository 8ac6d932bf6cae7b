// Installs the package as users do, from a folder of a repository and from a file, and runs its example: `npm run test:install`.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { cpSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { test } from "node:test"
import type { TestContext } from "node:test"
import { fileURLToPath } from "node:url"

import { pack } from "./lib/guides.js"
import { Server } from "./lib/processes.js"

const folder = fileURLToPath(new URL("..", import.meta.url))
const NOT_IN_REPOSITORY = ["node_modules", "target", "dist", "guides", "frameworks"]

function temporary(t: TestContext): string {
  const path = mkdtempSync(join(tmpdir(), "ursula-install-"))
  t.after(() => rmSync(path, { recursive: true, force: true }))
  return path
}

function run(cwd: string, program: string, ...args: string[]): string {
  return execFileSync(program, args, { cwd, encoding: "utf8" })
}

/** Installs the package in an empty folder, and runs the first example of its README. */
async function tryOut(t: TestContext, source: string): Promise<void> {
  const app = temporary(t)
  run(app, "npm", "install", source)
  const readme = readFileSync(join(app, "node_modules/ursula-client/README.md"), "utf8")
  const [, code = "", output] = /^```js\n([^]*?)^```\n\n```text output\n([^]*?)^```$/m.exec(readme) ?? []
  const server = await Server.start(t)
  writeFileSync(join(app, "example.mjs"), code.replace("http://127.0.0.1:4437", server.url))
  assert.equal(run(app, "node", "example.mjs"), output)
}

test("installs from a folder of a repository", async (t) => {
  const repository = temporary(t)
  const place = join(repository, "clients/typescript")
  for (const name of readdirSync(folder)) {
    if (!NOT_IN_REPOSITORY.includes(name)) cpSync(join(folder, name), join(place, name), { recursive: true })
  }
  run(repository, "git", "init", "--quiet")
  run(repository, "git", "add", "--all")
  const author = ["-c", "user.name=test", "-c", "user.email=test@localhost"]
  run(repository, "git", ...author, "commit", "--quiet", "--message=test")
  const commit = run(repository, "git", "rev-parse", "HEAD").trim()
  await tryOut(t, `git+file://${repository}#${commit}::path:clients/typescript`)
})

test("installs from a file", (t) => tryOut(t, pack(temporary(t))))
