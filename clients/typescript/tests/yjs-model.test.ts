// The model of the Yjs provider. `URSULA_SEEDS` is the number of seeds, and `URSULA_SEED` picks one.
import assert from "node:assert/strict"
import { execFileSync, spawnSync } from "node:child_process"
import { mkdirSync, rmSync } from "node:fs"
import { join } from "node:path"
import { before, suite, test } from "node:test"
import { fileURLToPath, pathToFileURL } from "node:url"

import { ursula } from "ursula-client"
import { YjsProvider } from "ursula-client/yjs"

import { Network } from "./lib/network.js"
import { PATIENCE_MS, Server, pushFold, suiteOwner } from "./lib/processes.js"
import { FOLDED, Trial } from "./lib/yjs-model.js"
import type { Library } from "./lib/yjs-model.js"

const { URSULA_SEED, URSULA_SEEDS = "24" } = process.env
const SEEDS = URSULA_SEED ? [Number(URSULA_SEED)] : Array.from({ length: Number(URSULA_SEEDS) }, (_, seed) => seed)
/** Trials mostly wait. */
const TOGETHER = 8
/** The commit whose provider lost edits. */
const FAULTY = "d08a7f4"
const folder = fileURLToPath(new URL("..", import.meta.url))

/** Pauses, compaction and the wait of `destroy` take a tenth of their time. Limits for silent connections stay. */
function hurry(): void {
  const { setTimeout } = globalThis
  const hurried = (callback: () => void, ms = 0, ...more: []) => setTimeout(callback, ms <= 5000 ? ms / 10 : ms, ...more)
  globalThis.setTimeout = Object.assign(hurried, setTimeout)
}

/** Builds the library of a commit beside the tests, where it finds the same Yjs. */
async function libraryOf(commit: string): Promise<Library> {
  const place = join(folder, "target", commit)
  rmSync(place, { recursive: true, force: true })
  mkdirSync(place)
  execFileSync("tar", ["x", "-C", place], { input: execFileSync("git", ["archive", commit, "."], { cwd: folder }) })
  rmSync(join(place, "tests"), { recursive: true })
  execFileSync(join(folder, "node_modules/.bin/tsc"), ["--project", "tsconfig.build.json"], { cwd: place })
  const load = (name: string) => import(pathToFileURL(join(place, "dist", name)).href)
  return { ...(await load("index.js")), ...(await load("yjs.js")) }
}

suite("the model of documents", () => {
  const owner = suiteOwner()
  let server: Server
  let network: Network

  before(async () => {
    server = await Server.start(owner)
    network = await Network.start(owner, server.url)
    await pushFold(server, FOLDED, "yjs")
    hurry()
  })

  async function run(library: Library, seeds: number[], closeMs = PATIENCE_MS) {
    const left = [...seeds]
    const [failures, trials]: [Error[], Trial[]] = [[], []]
    const seen = { saved: 0, rejectedCloses: 0, snapshots: 0, trims: 0 }
    const runAll = async () => {
      for (let seed = left.shift(); seed !== undefined; seed = left.shift()) {
        const trial = new Trial(library, server, network, seed, closeMs)
        trials.push(trial)
        await trial.run().catch((error) => failures.push(error))
        for (const key of Object.keys(seen) as (keyof typeof seen)[]) seen[key] += trial.seen[key]
      }
    }
    await Promise.all(Array.from({ length: TOGETHER }, runAll))
    return { failures, seen, late: trials.flatMap(({ late }) => late) }
  }

  test("a new editor sees every edit that was reported as saved", async (t) => {
    const { failures, seen, late } = await run({ ursula, YjsProvider }, SEEDS)
    t.diagnostic(`${SEEDS.length} seeds, ${failures.length} failed: ${JSON.stringify(seen)}`)
    if (failures[0]) throw failures[0]
    assert.deepEqual(late, [], "requests after `destroy`")
    if (SEEDS.length > 1) assert.ok(Object.values(seen).every(Boolean), `a case never occurred: ${JSON.stringify(seen)}`)
  })

  const hasCommit = spawnSync("git", ["cat-file", "-e", FAULTY], { cwd: folder }).status === 0
  test(`finds the losses of ${FAULTY}`, { skip: hasCommit ? false : "the clone lacks this commit" }, async (t) => {
    // Its editors may never close, which is not what this test looks for.
    const { failures } = await run(await libraryOf(FAULTY), [0, 1, 2, 4], 10_000)
    const losses = failures.filter(({ message }) => /lacks \d+ of \d+ saved edits/.test(message))
    t.diagnostic(`${losses.length} of 4 seeds lose saved edits`)
    assert.ok(losses.length > 0, `${failures}`)
  })
})
