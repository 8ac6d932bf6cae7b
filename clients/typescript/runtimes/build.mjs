// Installs the built library here, so that each runtime chooses its own entry of the package, and compiles the tests.
import { execFileSync } from "node:child_process"
import { cpSync, rmSync } from "node:fs"
import { resolve } from "node:path"

import { buildSync } from "esbuild"

const library = "node_modules/ursula-client"
for (const folder of [library, "target"]) rmSync(folder, { recursive: true, force: true })

execFileSync("npm", ["run", "--silent", "build"], { cwd: "..", stdio: "inherit" })
for (const name of ["package.json", "dist"]) cpSync(`../${name}`, `${library}/${name}`, { recursive: true })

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
