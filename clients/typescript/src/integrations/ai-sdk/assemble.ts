// Lets the SDK assemble an answer from its chunks, in linear time. No I/O.
//
// `readUIMessageStream` would copy the whole message after each chunk.

import { createUIMessageStream } from "ai"
import type { UIMessage, UIMessageChunk, UIMessageStreamWriter } from "ai"

/** The messages with an answer, or with their last answer continued. `onError` gets error chunks, and why the SDK has given up. */
export async function messagesOf(
  { before, chunks }: { before: UIMessage[]; chunks: UIMessageChunk[] },
  onError?: (error: unknown) => void,
): Promise<UIMessage[]> {
  const continued = before.at(-1)?.role === "assistant" ? before.slice(-1) : []
  const joined = joinDeltas(chunks)
  // A page sees a step only once something follows its start.
  const shown = joined.findLastIndex(isShown)
  const given = joined.filter(({ type }, n) => n <= shown || type !== "start-step")
  let writer!: UIMessageStreamWriter
  let end!: () => void
  let answer: UIMessage | undefined
  const reader = createUIMessageStream({
    originalMessages: continued,
    generateId: () => "",
    execute: (options) => new Promise<void>((resolve) => ([writer, end] = [options.writer, resolve])),
    onError: (error) => (onError?.(error), ""),
    onFinish: ({ responseMessage }) => void (answer = responseMessage),
  }).getReader()
  for (const [n, chunk] of given.entries()) {
    // The SDK changes data chunks in place.
    writer.write(structuredClone(chunk))
    try {
      await reader.read()
    } catch (error) {
      onError?.(error)
      end()
      return messagesOf({ before, chunks: given.slice(0, n) })
    }
  }
  end()
  await reader.read()
  return shown < 0 ? before : [...before.slice(0, before.length - continued.length), answer!]
}

/** Whether the SDK tells a page of this chunk. */
function isShown(chunk: UIMessageChunk): boolean {
  if (chunk.type === "finish" || chunk.type === "message-metadata") return (chunk.messageMetadata ?? null) !== null
  return !["start-step", "finish-step", "error", "abort"].includes(chunk.type) && !("transient" in chunk && chunk.transient)
}

/** Joins the deltas of each part, because the SDK parses the whole input of a tool again at each of its deltas. */
function joinDeltas(chunks: UIMessageChunk[]): UIMessageChunk[] {
  const joined: UIMessageChunk[] = []
  /** The parts with a delta since the last chunk of another kind, and those of their deltas that the next one may join. */
  const [known, open] = [new Set<string>(), new Map<string, Record<string, any>>()]
  for (const chunk of chunks) {
    const delta: Record<string, any> = chunk
    const field = chunk.type === "tool-input-delta" ? "inputTextDelta" : "delta"
    if (!["text-delta", "reasoning-delta", "tool-input-delta"].includes(chunk.type) || typeof delta[field] !== "string") {
      if (!chunk.type.startsWith("data-")) for (const all of [known, open]) all.clear()
      joined.push(chunk)
      continue
    }
    const key = `${chunk.type} ${delta[field === "delta" ? "id" : "toolCallId"]}`
    const earlier = open.get(key)
    if (earlier) {
      earlier[field] += delta[field]
      earlier["providerMetadata"] = delta["providerMetadata"] ?? earlier["providerMetadata"]
      continue
    }
    // The SDK may give up at the first delta of a part, so no later delta overtakes it.
    if (!known.has(key)) open.clear()
    const copy = { ...chunk }
    known.add(key)
    open.set(key, copy)
    joined.push(copy)
  }
  return joined
}
