// An agent in a process of its own: `URL THREAD LEASE_MS TEXT...`. In the answer to `hang` it reports "stored" and waits for ever.
import { UrsulaAgent } from "ursula-client/ag-ui"

import { Scripted, answer, isPaused, say } from "./ag-ui-script.js"

const [url = "", threadId, leaseMs, ...turns] = process.argv.slice(2)
const hangs = turns.includes("hang")
const scripted = new Scripted(answer(() => new Promise((resolve) => hangs || setImmediate(resolve))))
const agent = new UrsulaAgent(url, { agent: scripted, threadId, leaseMs: Number(leaseMs) })
agent.subscribe({ onMessagesChanged: () => void (hangs && isPaused(agent) && console.log("stored")) })
for (const text of turns) await say(agent, text)
