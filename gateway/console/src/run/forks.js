// What a fork means to the framework of a run: which names it accepts, what an edit must change, and how a program resumes. Pure.

import { members, parse, stringify, withValue } from "../lib/json.js"
import { editCheckpoint } from "./langgraph.js"

/**
 * @typedef {import("./model.js").Run} Run
 * @typedef {import("./model.js").Item} Item
 * @typedef {object} Framework
 * @property {string} name Its attribute `framework`.
 * @property {RegExp} accepts The last segment of the name of a fork.
 * @property {number} segments How many segments of a name follow the prefix.
 * @property {string} prefix The default one.
 * @property {Record<string, (id: string, url: string, prefix: string) => string>} resume By language. It gets literals.
 */

const UUID = /^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i
const ANY = /^([^\\%~]|~[\dA-F]{2})+$/

/** @type {Record<string, Framework>} */
const FRAMEWORKS = {
  langgraph: {
    name: "langgraph",
    accepts: ANY,
    segments: 1,
    prefix: "langgraph/",
    resume: { Python: (id) => `graph.invoke(None, {"configurable": {"thread_id": ${id}}})` },
  },
  claude: {
    name: "claude-agent-sdk",
    accepts: UUID,
    segments: 2,
    prefix: "claude/",
    resume: {
      Python: (id, url, prefix) =>
        `query(prompt="Continue.", options=ClaudeAgentOptions(resume=${id}, session_store=UrsulaSessionStore(${url}${prefix && `, prefix=${prefix}`})))`,
      TypeScript: (id, url, prefix) =>
        `query({ prompt: "Continue.", options: { resume: ${id}, sessionStore: new UrsulaSessionStore(${url}${prefix && `, { prefix: ${prefix} }`}) } })`,
    },
  },
  "openai-session": {
    name: "openai-agents",
    accepts: ANY,
    segments: 1,
    prefix: "openai/",
    resume: {
      Python: (id, url, prefix) => `Runner.run(agent, "Continue.", session=UrsulaSession(${url}, ${id}${prefix && `, prefix=${prefix}`}))`,
    },
  },
  "ai-sdk": {
    name: "ai-sdk",
    accepts: ANY,
    segments: 1,
    prefix: "chats/",
    resume: { TypeScript: (id) => `useChat({ id: ${id}, transport })` },
  },
  "ag-ui": {
    name: "ag-ui",
    accepts: ANY,
    segments: 1,
    prefix: "ag-ui/",
    resume: { TypeScript: (id, url, prefix) => `new UrsulaAgent(${url}, { agent, threadId: ${id}${prefix && `, prefix: ${prefix}`} })` },
  },
}

/**
 * The framework that continues from this stream, and whether the stream is only a record, which no agent reads.
 * @param {Run | undefined} run @param {string} name @param {string | undefined} label The attribute `framework`.
 */
export function frameworkOf(run, name, label) {
  const [format, segments] = [run?.format ?? "", name.split("/")]
  const known = FRAMEWORKS[format]
  const isOurs = known && (label === known.name || format === "langgraph" || name.startsWith(known.prefix))
  const isSession = format !== "claude" || (segments.length > 1 && UUID.test(segments.at(-1) ?? ""))
  const isRecord = /^(trace|otel|pi|codex|openhands|atif|gemini)$/.test(format) || !isSession || (format === "ag-ui" && label === "langgraph")
  return { framework: isOurs && !isRecord ? known : undefined, isRecord }
}

/** @param {Framework | undefined} framework @param {string} name */
export function proposedName(framework, name) {
  if (framework?.accepts !== UUID) return `${name.replace(/~~.*/, "")}-fork`
  // `randomUUID` needs HTTPS.
  const digit = () => ((crypto.getRandomValues(new Uint8Array(1))[0] ?? 0) & 15).toString(16)
  return name.slice(0, -36) + "xxxxxxxx-xxxx-4xxx-8xxx-xxxxxxxxxxxx".replace(/x/g, digit)
}

/** Throws unless the framework would find a fork of this name. @param {Framework} framework @param {string} source @param {string} name */
export function checkName({ accepts }, source, name) {
  const folder = source.slice(0, source.lastIndexOf("/") + 1)
  if (name.startsWith(folder) && !name.includes("/", folder.length) && accepts.test(name.slice(folder.length))) return
  throw new Error(
    `The framework would not find this name. It must be ${folder} and ${accepts === UUID ? "a UUID" : "an id without /, \\, % or ~"}`,
  )
}

/** The line that resumes in a fork, by language. @param {Framework} framework @param {string} name @param {string} url */
export function resumeLines({ segments, prefix, resume }, name, url) {
  const all = name.split("/")
  const id = decodeURIComponent((all.at(-1) ?? "").replaceAll("~", "%"))
  const own = all
    .slice(0, -segments)
    .map((segment) => `${segment}/`)
    .join("")
  const literals = /** @type {const} */ ([JSON.stringify(id), JSON.stringify(url), own === prefix ? "" : JSON.stringify(own)])
  return Object.fromEntries(Object.entries(resume).map(([language, line]) => [language, line(...literals)]))
}

/**
 * The events that replace a message with another text. Nothing if that would have no effect.
 * @param {Run} run @param {Item} item @param {string} event The JSON of its first event. @param {string} text
 * @returns {string[] | undefined}
 */
export function editedEvents(run, { edit }, event, text) {
  if (typeof edit === "function") return edit(text).map(stringify)
  if (!edit) return undefined
  const index = edit.message.at(-1)
  if (run.format === "langgraph") {
    const edited = editCheckpoint(run, parse(event), Number(index), text)
    return edited && [stringify(edited)]
  }
  const edited = withValue(event, edit.text, () => JSON.stringify(text))
  // The later messages of the same event are answers to the old text.
  const cut = (/** @type {string} */ all) => `[${[...members(all)].slice(0, Number(index) + 1).map(([, message]) => message)}]`
  return [typeof index === "number" ? withValue(edited, edit.message.slice(0, -1), cut) : edited]
}
