// What a page asks of the backend. Requests come from users, so this file checks them and takes only what a page may decide.

import type { UIMessage, UIMessageChunk } from "ai"

import { idTextOrNothing } from "../runs.js"
import { NO_RESULT } from "./log.js"

/** The JSON body of a request of the transport. `id` is that of the chat. */
export type ChatRequest =
  /**
   * `message` is the last one of the page: a question, or an answer with results of tools. An edit has a `messageId`.
   * `seen` is the last turn that the page shows. Only a new question may come from a page that has not seen the latest.
   * `results` has the earlier answers to which the page has added results of tools, with only those parts.
   */
  | {
      id: string
      trigger: "submit-message" | "regenerate-message"
      message: UIMessage
      messageId?: string
      seen?: string
      results?: Results[]
    }
  /** Without `turn`, stops any running answer. */
  | { id: string; trigger: "stop"; turn?: string }
  | { id: string; trigger: "clear" }

export type MessageRequest = Extract<ChatRequest, { message: UIMessage }>

export type Results = Pick<UIMessage, "id" | "parts">

/** The fields of a part that this module reads, if the part is a tool call. */
interface ToolPart {
  toolCallId?: string
  state?: string
  output?: unknown
  errorText?: unknown
  preliminary?: unknown
  approval?: { id: string; approved?: unknown; reason?: unknown }
}

/** The request, or what is wrong with it. */
export function parseRequest(body: any): ChatRequest | string {
  const id = idTextOrNothing(body?.id)
  if (id === undefined) return "the request needs the `id` of a chat"
  const { trigger, message } = body
  if (trigger === "stop" || trigger === "clear") return { ...body, id }
  if (trigger !== "submit-message" && trigger !== "regenerate-message") return "the request has no known `trigger`"
  if (!hasParts(message)) return "the request needs a `message` with `id` and `parts`"
  const { results = [] } = body
  if (!Array.isArray(results) || !results.every(hasParts)) return "`results` is a list of messages with `id` and `parts`"
  return message.role === "user" || message.role === "assistant" ? { ...body, id } : "the role of the message is not `user` or `assistant`"
}

export function hasParts(message: any): boolean {
  return typeof message?.id === "string" && Array.isArray(message.parts) && message.parts.every((part: any) => typeof part?.type === "string")
}

/** The results of tools in the answers of a page that the stored messages may lack: all, unless these are known, and all of the `running` answer. */
export function unsent(shown: UIMessage[], stored: UIMessage[] | undefined, running: string | undefined): Results[] {
  const byId = new Map(stored?.map((message) => [message.id, message]))
  return shown.flatMap(({ id, parts: all }) => {
    const known = byId.get(id)
    const isNew = (part: UIMessage["parts"][number]) => !stored || id === running || (known && toolResults(known, { id, parts: [part] }).length > 0)
    const parts = all.filter((part) => "toolCallId" in part && !part.state.startsWith("input-") && isNew(part))
    return parts.length > 0 ? [{ id, parts }] : []
  })
}

/** The chunks that add results to the stored answers that do not continue, and the id of the answer of each. */
export function earlierResults(stored: UIMessage[], results: Results[] = []): { chunks: UIMessageChunk[]; ids: string[] } {
  const sent = new Map(results.map((answer) => [answer.id, answer]))

  const found = stored.flatMap((answer) => {
    const own = answer.role === "assistant" && sent.has(answer.id) ? toolResults(answer, sent.get(answer.id)!) : []
    return [...own, ...endApproved(answer, own)].map((chunk) => ({ chunk, id: answer.id }))
  })
  return { chunks: found.map(({ chunk }) => chunk), ids: found.map(({ id }) => id) }
}

/** Only the last answer runs its approved calls, and models refuse a conversation with an approved call that has no result. */
function endApproved(answer: UIMessage, added: UIMessageChunk[]): UIMessageChunk[] {
  const approvals = added.flatMap((chunk) => (chunk.type === "tool-approval-response" && chunk.approved ? [chunk.approvalId] : []))
  const answered = added.flatMap((chunk) => ("toolCallId" in chunk ? [chunk.toolCallId] : []))

  return (answer.parts as ToolPart[]).flatMap(({ toolCallId, state, approval }): UIMessageChunk[] => {
    if (toolCallId === undefined || !approval || answered.includes(toolCallId)) return []

    const isApproved = approvals.includes(approval.id) || (state === "approval-responded" && approval.approved === true)
    return isApproved ? [{ type: "tool-output-error", toolCallId, errorText: NO_RESULT }] : []
  })
}

/** The approvals and outputs that a page has added to the waiting tool calls of a stored answer. Other changes are ignored. */
export function toolResults(stored: UIMessage, sent: Results): UIMessageChunk[] {
  const chunks: UIMessageChunk[] = []
  const parts = new Map((sent.parts as ToolPart[]).map((part) => [part.toolCallId, part]))
  for (const { toolCallId, state, approval, errorText } of stored.parts as ToolPart[]) {
    const part = parts.get(toolCallId)
    if (toolCallId === undefined || !part) continue
    // A question can end an answer whose call the page has just handled.
    const isCutOff = state === "output-error" && errorText === NO_RESULT && part.errorText !== NO_RESULT
    let acceptsOutput = isCutOff || state === "input-available" || (state === "approval-responded" && approval?.approved === true)
    if (state === "approval-requested" && approval && typeof part.approval?.approved === "boolean") {
      const { approved, reason } = part.approval
      chunks.push({ type: "tool-approval-response", approvalId: approval.id, approved, ...(typeof reason === "string" && { reason }) })
      acceptsOutput = approved
    }
    if (!acceptsOutput || part.preliminary) continue
    if (part.state === "output-available") chunks.push({ type: "tool-output-available", toolCallId, output: part.output })
    if (part.state === "output-error") chunks.push({ type: "tool-output-error", toolCallId, errorText: String(part.errorText) })
  }
  return chunks
}
