// A question, and a model that answers it slowly.
import type { UIMessageChunk } from "ai"

export const ANSWER = "Every reader gets every word of a stream, once and in order."

export function question(id: string): object {
  const message = { id: "question", role: "user", parts: [{ type: "text", text: "What does a reader get?" }] }
  return { id, trigger: "submit-message", message }
}

export function generate(): ReadableStream<UIMessageChunk> {
  const words = ANSWER.split(/(?= )/)
  const chunks: UIMessageChunk[] = [
    { type: "text-start", id: "text" },
    ...words.map((delta) => ({ type: "text-delta" as const, id: "text", delta })),
    { type: "text-end", id: "text" },
    { type: "finish" },
  ]
  return new ReadableStream({
    async pull(controller) {
      await new Promise((resolve) => setTimeout(resolve, 50))
      const chunk = chunks.shift()
      if (chunk) controller.enqueue(chunk)
      else controller.close()
    },
  })
}
