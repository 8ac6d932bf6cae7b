// The installed clients are complete, from a package and from Git.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { existsSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { test } from "node:test"

import { Server } from "../../clients/testing/node/servers.mts"
import { ROOT, blocks } from "./documents.mjs"
import { INSTALLED, Terminal } from "./world.mjs"

for (const source of ["packages", "git"]) {
  const project = join(INSTALLED, `${source}-agent-log`)

  test(`the TypeScript client from ${source} runs the first example of its README`, async (t) => {
    const { url } = await Server.start(t)
    const [code] = blocks("clients/typescript/README.md", "js")
    const [output] = blocks("clients/typescript/README.md", "text output")
    writeFileSync(join(project, "readme.mjs"), code.replace("http://127.0.0.1:4437", url))

    const terminal = new Terminal(t, "node readme.mjs", project, {})
    await terminal.endsWith(0)

    assert.equal(terminal.stdout, output)
  })

  test(`the TypeScript client from ${source} has its types, and works with require`, () => {
    writeFileSync(join(project, "typed.cts"), 'import { ursula } from "ursula-client"\nconsole.log(ursula("http://127.0.0.1").stream("a").name)')

    const compiler = join(ROOT, "clients/typescript/node_modules/.bin/tsc")
    execFileSync(compiler, ["--module", "node16", "--target", "es2022", "--strict", "typed.cts"], { cwd: project, encoding: "utf8" })

    assert.equal(execFileSync(process.execPath, ["typed.cjs"], { cwd: project, encoding: "utf8" }), "a\n")
  })

  test(`the Python client from ${source} has its types`, () => {
    const environment = join(INSTALLED, `${source}-python`)
    const code = "import ursula_client; print(ursula_client.__path__[0], end='')"
    const folder = execFileSync(join(environment, "bin/python"), ["-I", "-c", code], { encoding: "utf8" })

    assert.ok(folder.startsWith(environment), folder)
    assert.ok(existsSync(join(folder, "py.typed")))
  })
}
