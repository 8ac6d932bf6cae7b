// A backend with a scripted model, and pages without a browser, for the tests of `ursula-client/ai-sdk`.
import { json } from "node:stream/consumers"
import { isDeepStrictEqual } from "node:util"

import { Chat } from "@ai-sdk/react"
import { convertToModelMessages, stepCountIs, streamText, toUIMessageStream, tool } from "ai"
import type { ChatInit, UIMessage, UIMessageChunk } from "ai"
import { MockLanguageModelV4 } from "ai/test"
import { ursula } from "ursula-client"
import type { Ursula } from "ursula-client"
import { UrsulaChatTransport, UrsulaChats } from "ursula-client/ai-sdk"
import type { ChatRecord, ChatsOptions, Generate, TransportOptions } from "ursula-client/ai-sdk"
import { attributes } from "ursula-client/find"
import { z } from "zod"

import { eventually, freshName, serve } from "../tests/lib/processes.js"
import type { Owner } from "../tests/lib/processes.js"

type Call = Parameters<MockLanguageModelV4["doStream"]>[0]

const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } }

/**
 * The question decides what its model does:
 * - `use TOOL` calls a tool, and then says its result
 * - `hold ...` waits for `release` in the middle of the answer, `flood` never ends, `fail` breaks
 * - all others get `re: QUESTION (NUMBER OF MESSAGES)`
 */
export class Backend {
  api = ""
  readonly chats: UrsulaChats
  readonly errors: unknown[] = []
  /** The calls of the model, and the names of the tools that have run. */
  readonly calls: Call[] = []
  readonly executed: string[] = []
  /** Whether tools wait for `release`. */
  holdsTools = false
  #held: (() => void)[] = []

  private constructor(client: string | Ursula, options: ChatsOptions) {
    this.chats = new UrsulaChats(client, { onError: (error) => this.errors.push(error), ...options })
  }

  static async start(owner: Owner, client: string | Ursula, options: ChatsOptions = {}): Promise<Backend> {
    const backend = new Backend(client, options)
    owner.after(() => backend.release())

    backend.api = await serve(owner, async (request, response) => {
      const failed = (error: Error) => new Response(error.message, { status: 500 })
      const result = await backend.chats.respond(await json(request), backend.generate).catch(failed)
      response.writeHead(result.status).end(await result.text())
    })
    return backend
  }

  get held(): number {
    return this.#held.length
  }

  release(): void {
    for (const resume of this.#held.splice(0)) resume()
  }

  readonly generate: Generate = async ({ messages, abortSignal }) => {
    const inputSchema = z.object({})
    const execute = async (name: string) => {
      this.executed.push(name)
      if (this.holdsTools) await new Promise<void>((resolve) => this.#held.push(resolve))
      return `${name} ran`
    }
    const running = (name: string) => tool({ inputSchema, execute: () => execute(name) })
    const { stream } = streamText({
      model: new MockLanguageModelV4({ doStream: async (call) => ({ stream: (ReadableStream as any).from(this.#script(call)) }) }),
      messages: await convertToModelMessages(messages, { ignoreIncompleteToolCalls: true }),
      tools: { server: running("server"), guarded: running("guarded"), page: tool({ inputSchema, outputSchema: z.string() }) },
      toolApproval: { guarded: "user-approval" },
      stopWhen: stepCountIs(5),
      abortSignal,
      onError: () => {},
    })
    return toUIMessageStream({ stream })
  }

  async *#script(call: Call): AsyncGenerator<object> {
    this.calls.push(call)
    const { prompt, abortSignal } = call
    const question: string = (prompt.findLast(({ role }) => role === "user")!.content[0] as any).text
    const result = prompt.at(-1)?.role === "tool" ? (prompt.at(-1)!.content[0] as any).output : undefined
    const [, toolName] = /use (\w+)/.exec(question) ?? []
    if (toolName && !result) {
      yield { type: "tool-call", toolCallId: `call-${prompt.length}`, toolName, input: "{}" }
      return yield { type: "finish", finishReason: { unified: "tool-calls" }, usage }
    }
    const say = (delta: string) => ({ type: "text-delta", id: "text", delta })
    yield { type: "text-start", id: "text" }
    yield say("re: ")
    yield say(result ? (result.value ?? result.type) : question)
    if (question.startsWith("hold")) await new Promise<void>((resolve) => this.#held.push(resolve))
    if (question === "fail") return yield { type: "error", error: new Error("secret") }
    const isFlooding = () => question === "flood" && !abortSignal?.aborted
    while (isFlooding()) yield await new Promise<object>((resolve) => setTimeout(resolve, 1, say(".")))
    yield say(` (${prompt.length})`)
    yield { type: "text-end", id: "text" }
    yield { type: "finish", finishReason: { unified: "stop" }, usage }
  }
}

/** A `Chat` that follows its stream, as in one tab. */
export class Tab extends Chat<UIMessage> {
  readonly leave: () => void

  constructor(
    owner: Owner,
    client: string | Ursula,
    options: TransportOptions,
    init: ChatInit<UIMessage>,
    readonly errors: unknown[] = [],
    readonly ursula = new UrsulaChatTransport(client, { onError: (error) => errors.push(error), ...options }),
  ) {
    super({ ...init, transport: ursula })
    this.leave = ursula.follow(this)
    owner.after(this.leave)
  }
}

/** Each message as a line, with tool calls as `[STATE]`. */
export function lines(messages: UIMessage[]): string[] {
  const text = (part: UIMessage["parts"][number]) => ("text" in part ? part.text : "toolCallId" in part ? `[${part.state}]` : "")
  return messages.map(({ parts }) => parts.map(text).join(""))
}

/** Waits until each chat has these lines and this status. */
export async function shows(chats: Pick<Tab, "messages" | "status">[], expected: string[], status = "ready"): Promise<void> {
  const states = () => chats.map((chat) => [lines(chat.messages), chat.status])
  const wanted = chats.map(() => [expected, status])
  await eventually(() => isDeepStrictEqual(states(), wanted) || new Error(JSON.stringify(states())), JSON.stringify(wanted[0]))
}

/** The body of a request that asks a question. */
export const question = (id: string, text: string, messageId = text) => {
  return { id, trigger: "submit-message", message: { id: messageId, role: "user", parts: [{ type: "text", text }] } }
}

/** The chunks of an answer with so many deltas. */
export const words = (length: number): ReadableStream<UIMessageChunk> => {
  const deltas = Array.from({ length }, () => ({ type: "text-delta", id: "0", delta: "x" }))
  return (ReadableStream as any).from([{ type: "text-start", id: "0" }, ...deltas])
}

export const toolPart = (chat: Chat<UIMessage>): any => chat.lastMessage?.parts.find((part) => "toolCallId" in part)

/** A new chat with a backend. `open` opens a tab, and `status` waits for the attribute. */
export async function world(t: Owner, { url }: { url: string }, options: ChatsOptions = {}) {
  const id = freshName("chat").replace("/", "-")
  const backend = await Backend.start(t, url, options)
  const stream = ursula(url).stream<ChatRecord, unknown>(`chats/${id}`)
  const open = (init: ChatInit<UIMessage> = {}, api = backend.api) => new Tab(t, url, { api }, { id, ...init })
  const status = (wanted?: string) => eventually(async () => (await attributes(stream)).attributes["status"] === wanted, `${wanted}`)
  return { id, backend, stream, open, status }
}
