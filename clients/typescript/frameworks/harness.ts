// What the tests of all frameworks share: servers, programs that are killed, the code of guides, and the view of the console.
//
// `npm test -- claude` runs only the files `claude*.test.ts`, and compiles only what they import. Options go to Node:
// `npm test -- claude --test-name-pattern=restart`. `npx tsc | grep claude` shows the type errors of these files alone.
import { execFile } from "node:child_process"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { fileURLToPath } from "node:url"
import { promisify } from "node:util"

import { extract } from "../tests/lib/guides.js"
import { PATIENCE_MS, Process, shared } from "../tests/lib/processes.js"
import type { Owner } from "../tests/lib/processes.js"
import { compile } from "./compile.mjs"

export * from "../tests/lib/processes.js"
export { FAULTS, TRANSIENT, generator, seedsOf } from "../tests/lib/chance.js"

/** The folder of the compiled tests. Programs in it find the frameworks and `ursula-client`. */
export const target = fileURLToPath(new URL(".", import.meta.url))

const compiled = new Map<string, string>()

/** A Node program in a process of its own, which ends with the test. It reports a point by printing a line. */
export class Program extends Process {
  constructor(owner: Owner, args: string[], { cwd = target, env = {} }: { cwd?: string; env?: Record<string, string> } = {}) {
    super(owner, process.execPath, ["--enable-source-maps", ...args], { cwd, env })
  }

  /** Starts a file of this folder, such as `claude-agent.ts`. */
  static start(owner: Owner, file: string, args: string[] = [], env: Record<string, string> = {}): Program {
    if (!compiled.has(file)) compiled.set(file, compile(file))
    return new Program(owner, [compiled.get(file)!, ...args], { env })
  }
}

/** A guide of `docs/guides`. Its files are the `js`, `jsx` and `html` blocks whose first line is a comment with a file name. */
export class Guide {
  readonly folder: string
  readonly text: string

  /** Writes the files into a folder. `addresses` replaces text in them, such as `http://127.0.0.1:4437`. */
  constructor(name: string, addresses: Record<string, string>) {
    this.folder = extract(name, addresses, join(target, "guides"))
    this.text = readFileSync(join(shared, "../../docs/guides", `${name}.md`), "utf8")
  }

  /** The contents of the blocks that are marked `text output`. */
  get outputs(): string[] {
    return Array.from(this.text.matchAll(/^```text output\n([^]*?)^```$/gm), ([, output = ""]) => output)
  }

  /** Starts a file of the guide. */
  start(owner: Owner, file: string, args: string[] = [], env: Record<string, string> = {}): Program {
    return new Program(owner, [file, ...args], { cwd: this.folder, env })
  }
}

export interface Turn {
  kind: string
  title?: string
  text?: string
  result?: unknown
}

/** The turns that the Conversation view of the console shows for a stream. */
export async function conversation(streamUrl: string): Promise<Turn[]> {
  const { stdout } = await promisify(execFile)(process.execPath, [join(shared, "conversation.mjs"), streamUrl], { timeout: PATIENCE_MS })
  return JSON.parse(stdout)
}
