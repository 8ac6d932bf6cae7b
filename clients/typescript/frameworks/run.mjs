// `npm test [-- PREFIX... [--OPTION...]]`: installs the library here, and runs the test files whose names begin with a prefix, or all.
// The installed copy finds the same `@ag-ui/client` and `rxjs` as the tests, as in the program of a user.
import { execFileSync, spawnSync } from "node:child_process"
import { copyFileSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync } from "node:fs"
import { dirname, join, relative, resolve } from "node:path"
import { fileURLToPath } from "node:url"

import { compile } from "./compile.mjs"

process.chdir(fileURLToPath(new URL(".", import.meta.url)))
const options = process.argv.slice(2).filter((word) => word.startsWith("--"))
const prefixes = process.argv.slice(2).filter((word) => !word.startsWith("--"))

/** Replaces each file atomically, so that several runs can share this folder. */
function install() {
  const built = mkdtempSync("node_modules/.ursula-client-")
  const flags = ["--project", "../tsconfig.build.json", "--outDir", join(built, "dist"), "--declaration", "false"]
  // A file with a syntax error is reported here, and fails only the tests that import it.
  spawnSync("node_modules/.bin/tsc", flags, { stdio: "inherit" })

  const bundle = ["run", "--silent", "build:packages", "--", "--format=esm", `--outdir=${resolve(built, "dist")}`]
  execFileSync("npm", bundle, { cwd: "..", stdio: "inherit" })

  copyFileSync("../package.json", join(built, "package.json"))
  for (const entry of readdirSync(built, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile())) {
    const from = join(entry.parentPath, entry.name)
    const to = join("node_modules/ursula-client", relative(built, from))
    mkdirSync(dirname(to), { recursive: true })
    renameSync(from, to)
  }
  rmSync(built, { recursive: true })
}

const isChosen = (name) => prefixes.length === 0 || prefixes.some((prefix) => name.startsWith(prefix))
const files = readdirSync(".").filter((name) => /\.test\.tsx?$/.test(name) && isChosen(name))
if (files.length === 0) throw new Error(`no test file begins with ${prefixes.join(" or ")}`)
install()
// A failed test can leave an agent that waits for ever.
const args = ["--enable-source-maps", "--test", "--test-reporter=spec", "--test-timeout=900000", ...options, ...files.map(compile)]
process.exitCode = spawnSync(process.execPath, args, { stdio: "inherit" }).status ?? 1
