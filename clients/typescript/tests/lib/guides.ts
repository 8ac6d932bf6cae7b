// Runs the code of guides: the files of their folder in `examples`, and the other blocks of JavaScript and HTML whose first line is a
// comment with the name of a file.
import assert from "node:assert/strict"
import { execFileSync } from "node:child_process"
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join, relative } from "node:path"
import type { TestContext } from "node:test"
import { fileURLToPath } from "node:url"

import { serve } from "./browser.js"
import { Process } from "./processes.js"

const packageFolder = fileURLToPath(new URL("../..", import.meta.url))
const guides = join(packageFolder, "guides")
const documents = join(packageFolder, "../../docs/guides")
const examples = join(packageFolder, "../../examples")

const BLOCK = /^```(?:js|jsx|html)\n(?:\/\/ |<!-- )(\S+?)(?: -->)?\n([^]*?)^```$/gm

function run(program: string, args: string[], folder: string): string {
  return execFileSync(program, args, { cwd: folder, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] })
}

/** Whether each guide gets an empty folder, and runs its own commands to install packages. That takes a minute. */
export const isFresh = process.env["GUIDES"] === "fresh"

/** Bundles a module with the installed packages, for a browser. */
export function bundle(entry: string, ...flags: string[]): string {
  const esbuild = join(guides, "node_modules/.bin/esbuild")
  const args = [entry, "--bundle", "--minify", "--format=esm", "--log-level=warning", ...flags]
  return execFileSync(esbuild, args, { cwd: guides, encoding: "utf8", maxBuffer: 1 << 26 })
}

/** Packs this library into a file. Returns its path. */
export function pack(folder: string): string {
  const args = ["pack", "--json", "--ignore-scripts", "--pack-destination", folder]
  return join(folder, JSON.parse(run("npm", args, packageFolder))[0].filename)
}

/** Installs the packages of the guides, and this library from a packed file, as users do. */
export function install(): void {
  if (isFresh) return
  const lock = readFileSync(join(guides, "package-lock.json"), "utf8")
  const installed = join(guides, "node_modules/.installed")
  if (!existsSync(installed) || readFileSync(installed, "utf8") !== lock) {
    run("npm", ["ci", "--no-audit", "--no-fund"], guides)
    writeFileSync(installed, lock)
  }
  const file = pack(guides)
  const target = join(guides, "node_modules/ursula-client")
  rmSync(target, { recursive: true, force: true })
  mkdirSync(target)
  run("tar", ["xzf", file, "--strip-components=1", "-C", target], guides)
  rmSync(file)
}

/** An empty folder outside the repository, with what a guide's example and its commands install. */
function fresh(guide: string, text: string): string {
  const folder = mkdtempSync(join(tmpdir(), "ursula-guide-"))
  process.once("exit", () => rmSync(folder, { recursive: true, force: true }))

  const manifest = join(examples, guide, "package.json")
  if (existsSync(manifest)) copyFileSync(manifest, join(folder, "package.json"))

  for (const command of [`npm install ${pack(folder)}`, ...(text.match(/^npm install .*$/gm) ?? [])]) {
    run("bash", ["-c", command], folder)
  }
  return folder
}

/** Serves the pages of a guide. Returns the URL of its folder. */
export async function pages(t: TestContext, folder: string): Promise<string> {
  return isFresh ? serve(t, folder) : `${await serve(t, guides)}/${relative(guides, folder)}`
}

/** Writes the files of a guide into a folder of its own. `addresses` replaces those of the guide. */
export function extract(guide: string, addresses: Record<string, string>, parent = join(guides, "target")): string {
  const text = readFileSync(join(documents, `${guide}.md`), "utf8")
  const folder = isFresh ? fresh(guide, text) : join(parent, guide)
  if (!isFresh) rmSync(folder, { recursive: true, force: true })
  const files = filesOf(guide, text)
  assert.ok(files.size > 0, `${guide} has files`)
  for (const [name, content] of files) {
    let code = isFresh ? content : content.replaceAll("./node_modules/", "/node_modules/")
    for (const [from, to] of Object.entries(addresses)) code = code.replaceAll(from, to)
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), code)
  }
  return folder
}

/** The code of a guide by the names of its files. A file of the example replaces the block that shows it. */
function filesOf(guide: string, text: string): Map<string, string> {
  const files = new Map<string, string>()
  for (const [, name = "", content = ""] of text.matchAll(BLOCK)) files.set(name, content)

  const example = join(examples, guide)
  if (!existsSync(example)) return files

  const sources = readdirSync(example).filter((name) => /\.(m?js|html|css)$/.test(name))
  for (const name of sources) files.set(name, readFileSync(join(example, name), "utf8"))
  return files
}

/** Bundles the script of an example's page into `build`, where its `start.mjs` would serve it. */
export function buildScript(folder: string, script: string): void {
  run("npx", ["--no-install", "esbuild", script, "--bundle", "--format=esm", "--outdir=build"], folder)
}

/** Runs the commands of a guide that end by themselves and build something. */
export function build(guide: string, folder: string): void {
  const text = readFileSync(join(documents, `${guide}.md`), "utf8")
  const commands = text.match(/^npx .*$/gm) ?? []
  assert.ok(commands.length > 0, `${guide} has commands`)
  for (const command of commands) run("bash", ["-c", command], folder)
}

/** Starts a program of a guide. */
export function start(t: TestContext, folder: string, ...args: string[]): Process {
  // The program must use the address that `extract` has written into it.
  return new Process(t, process.execPath, args, { cwd: folder, env: { URSULA_URL: "" } })
}
