// The backend of chats as 0.5.0 had it, built from the history of this repository.
import { execFileSync, spawnSync } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { join } from "node:path"

import { buildSync } from "esbuild"
import type { ChatsOptions, UrsulaChats } from "ursula-client/ai-sdk"

import { shared, target } from "./harness.js"

const SOURCE = "bccc6c04:clients/typescript/src"
const root = join(shared, "../..")

/** The reason to skip a test that needs it. */
export const NO_RELEASE = spawnSync("git", ["cat-file", "-e", SOURCE], { cwd: root }).status !== 0 && "this clone lacks the release 0.5.0"

let built: Promise<{ UrsulaChats: typeof UrsulaChats }> | undefined

export async function chatsOfRelease(url: string, options: ChatsOptions = {}): Promise<Pick<UrsulaChats, "respond" | "flush">> {
  built ??= build()
  return new (await built).UrsulaChats(url, options)
}

async function build() {
  const folder = mkdtempSync(join(target, "release-"))
  const outfile = join(folder, "bundle.mjs")

  execFileSync("tar", ["x", "-C", folder], { input: execFileSync("git", ["archive", SOURCE], { cwd: root, maxBuffer: 1 << 26 }) })
  const tsconfigRaw = { compilerOptions: { useDefineForClassFields: false } }
  buildSync({ entryPoints: [join(folder, "ai-sdk.ts")], outfile, bundle: true, packages: "external", format: "esm", tsconfigRaw })

  return import(outfile).finally(() => rmSync(folder, { recursive: true }))
}
