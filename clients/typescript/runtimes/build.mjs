// Installs the library here, so that each runtime chooses its own entry of the package, and compiles the tests.
import { execFileSync } from "node:child_process"
import { copyFileSync, rmSync } from "node:fs"
import { resolve } from "node:path"

import { buildSync } from "esbuild"

const library = "node_modules/ursula-client"
for (const folder of [library, "target"]) rmSync(folder, { recursive: true, force: true })
const flags = ["--project", "../tsconfig.build.json", "--outDir", `${library}/dist`]
execFileSync("node_modules/.bin/tsc", flags, { stdio: "inherit" })
copyFileSync("../package.json", `${library}/package.json`)

buildSync({
  entryPoints: ["*.test.ts", "programs/main.ts"],
  outdir: "target",
  bundle: true,
  packages: "external",
  external: [resolve("../../testing/*")],
  platform: "node",
  format: "esm",
  target: "node26",
})
