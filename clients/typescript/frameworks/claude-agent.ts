// An agent on the real Claude Agent SDK. Arguments: the URL of the server, a session to resume or `new`, and prompts.
// It prints `session ID` and `answer TEXT`. A prompt `wait:NAME` waits for a line of input, and `list` prints the SDK's list of sessions.
import { createInterface } from "node:readline"

import { listSessions, query } from "@anthropic-ai/claude-agent-sdk"
import type { SDKUserMessage } from "@anthropic-ai/claude-agent-sdk"
import { UrsulaSessionStore } from "ursula-client/claude"

const [url = "", session, ...prompts] = process.argv.slice(2)
const cwd = process.env["PROJECT"]!
const sessionStore = new UrsulaSessionStore(url)
const input = createInterface({ input: process.stdin })
const lines = input[Symbol.asyncIterator]()
let endTurn = () => {}

async function* messages(): AsyncGenerator<SDKUserMessage> {
  for (const content of prompts) {
    if (content.startsWith("wait:")) {
      console.log(content)
      await lines.next()
    } else if (content === "list") {
      for (const info of await listSessions({ sessionStore, dir: cwd })) console.log("listed", info.sessionId, info.firstPrompt)
    } else {
      const turn = new Promise<void>((resolve) => (endTurn = resolve))
      yield { type: "user", message: { role: "user", content }, parent_tool_use_id: null }
      await turn
    }
  }
}

const tools = ["Agent", "Glob"]
const resume = session === "new" ? undefined : session
// SIGUSR2 aborts the agent, and the program ends without a flush.
const abortController = new AbortController()
process.on("SIGUSR2", () => abortController.abort())
const options = { sessionStore, abortController, resume, cwd, settingSources: [], tools, allowedTools: tools }
try {
  for await (const message of query({ prompt: messages(), options: { ...options, sessionStoreFlush: "eager" } })) {
    if (message.type === "system" && message.subtype === "mirror_error") console.log("mirror error", message.error)
    if (message.type !== "result") continue
    console.log("session", message.session_id)
    console.log("answer", message.subtype === "success" ? message.result : message.subtype)
    endTurn()
  }
  await sessionStore.flush()
} catch (error) {
  if (!abortController.signal.aborted) throw error
}
input.close()
