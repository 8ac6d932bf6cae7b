// The real Claude Agent SDK and its program, with a scripted model and a real server.
// One test needs a Python with the package claude-agent-sdk: URSULA_PYTHON, or else `python3`.
import assert from "node:assert/strict"
import { execFile, spawn } from "node:child_process"
import { randomUUID } from "node:crypto"
import { once } from "node:events"
import { mkdtempSync, readFileSync, realpathSync, rmSync } from "node:fs"
import { networkInterfaces, tmpdir } from "node:os"
import { join } from "node:path"
import { createInterface } from "node:readline"
import { test } from "node:test"
import { promisify } from "node:util"

import { deleteSession, renameSession } from "@anthropic-ai/claude-agent-sdk"
import { ursula } from "ursula-client"
import { UrsulaSessionStore } from "ursula-client/claude"
import { attributes, read, streams } from "ursula-client/find"

import { Guide, PATIENCE_MS, Program, Proxy, Server, conversation, eventually, suiteOwner, target } from "./harness.js"
import type { Owner } from "./harness.js"

assert.deepEqual(Object.keys(networkInterfaces()), ["lo"], "these tests start the SDK's program: give them only loopback (unshare -n)")

const python = process.env["URSULA_PYTHON"] ?? "python3"
const pythonFolder = join(target, "../../../python")
const suite = suiteOwner()
const server = await Server.start(suite)
const client = ursula(server.url)
const root = realpathSync(mkdtempSync(join(tmpdir(), "claude-")))
const model = spawn("python3", [join(pythonFolder, "frameworks/claude_model.py")])
suite.after(() => {
  model.kill()
  rmSync(root, { recursive: true, force: true, maxRetries: 5 })
})
const [modelUrl] = await once(createInterface({ input: model.stdout }), "line")

// The SDK's program inherits no credentials and no settings.
for (const name of Object.keys(process.env)) if (!/^(PATH|URSULA_PROGRAM|NODE_TEST_CONTEXT)$/.test(name)) delete process.env[name]
Object.assign(process.env, { ANTHROPIC_BASE_URL: modelUrl, ANTHROPIC_API_KEY: "dummy", CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: "1" })

const REFUSED = { fault: "status", status: 403, method: "POST", times: 1000, body: { error: { code: "forbidden", message: "forbidden" } } }

/** The working directory of the agents of one test. */
class Project {
  readonly dir = mkdtempSync(join(root, "project-"))

  constructor(readonly owner: Owner) {}

  /** Each agent has a home of its own, so only the store can tell it about a session. */
  machine(): Record<string, string> {
    const home = mkdtempSync(join(root, "home-"))
    return { HOME: home, TMPDIR: home, CLAUDE_CONFIG_DIR: join(home, "config"), PROJECT: this.dir }
  }

  agent(session: string, prompts: string[], url = server.url): Program {
    return Program.start(this.owner, "claude-agent.ts", [url, session, ...prompts], this.machine())
  }

  async answers(session: string, prompts: string[], url = server.url): Promise<string[]> {
    return printed(await this.agent(session, prompts, url).endsWith(0), "answer")
  }

  async begin(...prompts: string[]): Promise<string> {
    return printed(await this.agent("new", prompts).endsWith(0), "session").at(-1)!
  }

  transcript(session: string) {
    return client.stream<any>(`claude/${this.dir.replace(/[^a-zA-Z0-9]/g, "-")}/${session}`)
  }
}

function printed(output: string, start: string): string[] {
  return output.split("\n").flatMap((line) => (line.startsWith(start) ? [line.slice(start.length + 1)] : []))
}

const sessionOf = async (agent: Program) => (await agent.reached("session ")).slice("session ".length)
const release = (agent: Program) => agent.child.stdin?.write("\n")

test("a session with a subagent goes from TypeScript to Python and back, and is listed and shown", async (t) => {
  const project = new Project(t)
  const session = await project.begin("say:one", "say:delegate")
  const env = { ...process.env, ...project.machine(), PYTHONPATH: pythonFolder }
  const args = [join(pythonFolder, "frameworks/claude_agent.py"), server.url, session, "list", "say:python"]
  const { stdout } = await promisify(execFile)(python, args, { env, timeout: PATIENCE_MS })
  assert.deepEqual([printed(stdout, "answer"), printed(stdout, "listed")], [["heard one delegate python"], [`${session} say:one`]])
  const output = await project.agent(session, ["list", "say:end"]).endsWith(0)
  assert.deepEqual([printed(output, "answer"), printed(output, "listed")], [["heard one delegate python end"], [`${session} say:one`]])

  const main = project.transcript(session)
  const labels = (await streams(client, { prefix: main.name })).map(({ attributes: one }) => `${one.title} ${one.status} ${one.framework}`)
  assert.deepEqual(labels, ["say:one done claude-agent-sdk", "say:inner done claude-agent-sdk"])
  // Each of five answers has two tokens.
  const [{ attributes: outcome } = assert.fail()] = await streams(client, { prefix: main.name })
  assert.deepEqual([outcome.tokens, typeof outcome.model, typeof outcome.duration_ms], [10, "string", "number"])
  const texts = (await conversation(main.url)).map((turn) => turn.text ?? "").filter((text) => /^(say:|heard )/.test(text))
  assert.deepEqual(texts.slice(0, 3), ["say:one", "heard one", "say:delegate"])
  assert.equal(texts.length, 8)
})

test("is marked as failed after a kill in the middle of a step, and resumes", async (t) => {
  const project = new Project(t)
  const agent = project.agent("new", ["say:one", "say:hang"])
  const session = await sessionOf(agent)
  const stream = project.transcript(session)
  const isInStep = async () => (await read(stream, { contains: "tool_result" })).length > 0
  await eventually(async () => (await isInStep()) && (await attributes(stream)).attributes.status === "running")
  await eventually(async () => (await stream.timers()).timers.length > 0)
  const children = readFileSync(`/proc/${agent.child.pid}/task/${agent.child.pid}/children`, "utf8").match(/\d+/g) ?? []
  agent.child.kill("SIGKILL")
  for (const pid of children) process.kill(Number(pid), "SIGKILL")
  assert.equal(await agent.ended, "SIGKILL")
  // The same timer with less time.
  for (const { id, dueAt: _, ...timer } of (await stream.timers()).timers) {
    assert.equal(timer.idleMs, 30_000)
    await stream.setTimer(id, { ...timer, idleMs: 100 })
  }
  await eventually(async () => (await attributes(stream)).attributes.status === "failed")
  await renameSession(session, "killed", { sessionStore: new UrsulaSessionStore(client), dir: project.dir })
  assert.equal((await attributes(stream)).attributes.error, "abandoned")
  assert.deepEqual(await project.answers(session, ["say:again"]), ["heard one hang again"])
  assert.equal((await attributes(stream)).attributes.error, undefined)
})

test("the turn of an aborted agent stops when its process has ended", async (t) => {
  const project = new Project(t)
  const agent = project.agent("new", ["say:one", "say:hang"])
  const stream = project.transcript(await sessionOf(agent))
  await eventually(async () => (await read(stream, { contains: "tool_result" })).length > 0)
  await eventually(async () => (await stream.timers()).timers.length > 0)
  agent.child.kill("SIGUSR2")
  await agent.endsWith(0)

  // The SDK's program may have written the end of the turn. Otherwise a timer sets the status.
  const [timer] = (await stream.timers()).timers
  const { status } = (timer?.attributes ?? (await attributes(stream)).attributes) as { status?: string }
  assert.equal(status, "stopped")
})

test("continues after /clear, and forgets a deleted session", async (t) => {
  const project = new Project(t)
  const [old = "", , fresh = ""] = printed(await project.agent("new", ["say:delegate", "/clear", "say:two"]).endsWith(0), "session")
  assert.equal((await client.list(project.transcript(old).name)).length, 2)
  await deleteSession(old, { sessionStore: new UrsulaSessionStore(client), dir: project.dir })
  assert.deepEqual(await client.list(project.transcript(old).name), [])
  const output = await project.agent(fresh, ["say:three", "list"]).endsWith(0)
  assert.deepEqual([printed(output, "answer"), printed(output, "listed")], [["heard two three"], [`${fresh} say:two`]])
})

test("two processes store both branches of one session, and a fork before them is a session", async (t) => {
  const project = new Project(t)
  const session = await project.begin("say:one")
  const forkId = randomUUID()
  await project.transcript(session).fork(project.transcript(forkId).name)
  const agents = ["say:left", "say:right"].map((prompt) => project.agent(session, ["/cost", "wait:both", prompt]))
  for (const agent of agents) await agent.reached("wait:both")
  agents.forEach(release)
  for (const agent of agents) await agent.endsWith(0)
  const entries = (await project.transcript(session).read()).map((event) => event.data as any)
  const uuids = entries.flatMap((entry) => entry.uuid ?? [])
  assert.equal(new Set(uuids).size, uuids.length)
  const answers = entries.filter((entry) => entry.type === "assistant").map((entry) => entry.message.content[0].text)
  assert.deepEqual(answers.toSorted(), ["heard one", "heard one left", "heard one right"])
  assert.deepEqual(await project.answers(forkId, ["say:fork"]), ["heard one fork"])
})

test("survives a restart of the server", async (t) => {
  const project = new Project(t)
  const durable = await Server.durable(t)
  const agent = project.agent("new", ["say:one", "wait:restart", "say:two"], durable.url)
  await agent.reached("wait:restart")
  await durable.restart()
  release(agent)
  await agent.endsWith(0)
  assert.deepEqual(await project.answers(await sessionOf(agent), ["say:three"], durable.url), ["heard one two three"])
})

test("a turn that the SDK has dropped is stored with the next, and a lasting failure fails the program", async (t) => {
  const project = new Project(t)
  const proxy = await Proxy.start(t, server.url)
  await proxy.fail(REFUSED)
  const agent = project.agent("new", ["say:one", "wait:mend", "say:two", "wait:break", "say:lost"], proxy.url)
  await agent.reached("mirror error")
  await agent.reached("wait:mend")
  await proxy.fail()
  release(agent)
  await agent.reached("wait:break")
  const session = await sessionOf(agent)
  await eventually(async () => (await read(project.transcript(session), { contains: "heard one two" })).length > 0)
  await proxy.fail(REFUSED)
  release(agent)
  assert.equal(await agent.ended, 1)
  assert.match(agent.stderr, /are not stored[^]*UrsulaError/)
  assert.deepEqual(await project.answers(session, ["say:three"]), ["heard one two three"])
})

test("the guide", async (t) => {
  const guide = new Guide("claude-agent-sdk", { "http://127.0.0.1:4437": server.url })
  assert.equal(await guide.start(t, "agent.mjs", [], new Project(t).machine()).endsWith(0), guide.outputs[0])
})
