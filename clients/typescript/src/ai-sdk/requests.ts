// What a page asks of the backend. Requests come from users, so this file checks them and takes only what a page may decide.

import type { UIMessage, UIMessageChunk } from "ai"

import { idTextOrNothing } from "../runs.js"

/** The JSON body of a request of the transport. `id` is that of the chat. */
export type ChatRequest =
  /**
   * `message` is the last one of the page: a question, or an answer with results of tools. An edit has a `messageId`.
   * `seen` is the last turn that the page shows. Only a new question may come from a page that has not seen the latest.
   */
  | { id: string; trigger: "submit-message" | "regenerate-message"; message: UIMessage; messageId?: string; seen?: string }
  /** Without `turn`, stops any running answer. */
  | { id: string; trigger: "stop"; turn?: string }
  | { id: string; trigger: "clear" }

/** The fields of a part that this module reads, if the part is a tool call. */
interface ToolPart {
  toolCallId?: string
  state?: string
  output?: unknown
  errorText?: unknown
  approval?: { id: string; approved?: unknown; reason?: unknown }
}

/** The request, or what is wrong with it. */
export function parseRequest(body: any): ChatRequest | string {
  const id = idTextOrNothing(body?.id)
  if (id === undefined) return "the request needs the `id` of a chat"
  const { trigger, message } = body
  if (trigger === "stop" || trigger === "clear") return { ...body, id }
  if (trigger !== "submit-message" && trigger !== "regenerate-message") return "the request has no known `trigger`"
  const hasParts = Array.isArray(message?.parts) && message.parts.every((part: any) => typeof part?.type === "string")
  if (!hasParts || typeof message.id !== "string") return "the request needs a `message` with `id` and `parts`"
  return message.role === "user" || message.role === "assistant" ? { ...body, id } : "the role of the message is not `user` or `assistant`"
}

/** The approvals and outputs that a page has added to the waiting tool calls of a stored answer. Other changes are ignored. */
export function toolResults(stored: UIMessage, sent: UIMessage): UIMessageChunk[] {
  const chunks: UIMessageChunk[] = []
  const parts = new Map((sent.parts as ToolPart[]).map((part) => [part.toolCallId, part]))
  for (const { toolCallId, state, approval } of stored.parts as ToolPart[]) {
    const part = parts.get(toolCallId)
    if (toolCallId === undefined || !part) continue
    let acceptsOutput = state === "input-available" || (state === "approval-responded" && approval?.approved === true)
    if (state === "approval-requested" && approval && typeof part.approval?.approved === "boolean") {
      const { approved, reason } = part.approval
      chunks.push({ type: "tool-approval-response", approvalId: approval.id, approved, ...(typeof reason === "string" && { reason }) })
      acceptsOutput = approved
    }
    if (!acceptsOutput) continue
    if (part.state === "output-available") chunks.push({ type: "tool-output-available", toolCallId, output: part.output })
    if (part.state === "output-error") chunks.push({ type: "tool-output-error", toolCallId, errorText: String(part.errorText) })
  }
  return chunks
}
