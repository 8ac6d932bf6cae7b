// A model that needs no key, and a long chat to scroll through. Replace `model` with any model of the AI SDK.
import { convertToModelMessages, streamText, toUIMessageStream } from "ai"
import type { UIMessage } from "ai"
import { MockLanguageModelV4, simulateReadableStream } from "ai/test"
import type { Generate } from "ursula-client/ai-sdk"

const WORD_MS = Number(process.env["WORD_MS"] ?? 60)
const SAMPLE_TURNS = 500
const TOPICS = ["the refund policy", "a late parcel", "an invoice", "a new address", "a gift card", "the opening hours"]
const ADVICE =
  "Each word of this answer is stored before you see it. Reload the page, or open the chat in a second tab, and the answer " +
  "goes on where it is. Any tab can stop it. A branch begins again before one of your questions, and leaves this chat as it is."

export const generate: Generate = async ({ messages, abortSignal }) => {
  const prompt = await convertToModelMessages(messages)
  return toUIMessageStream({ stream: streamText({ model, messages: prompt, abortSignal }).stream })
}

const model = new MockLanguageModelV4({
  async doStream({ prompt }) {
    const parts = prompt.findLast((message) => message.role === "user")?.content ?? []
    const about = parts.map((part) => (part.type === "text" ? `“${part.text.slice(0, 80)}”` : "an image")).join(" and ")

    const words = `You sent ${about}. ${ADVICE}`.split(/(?= )/)
    const usage = {
      inputTokens: { total: prompt.length, noCache: undefined, cacheRead: undefined, cacheWrite: undefined },
      outputTokens: { total: words.length, text: undefined, reasoning: undefined },
    }

    const chunks = [
      { type: "text-start", id: "text" } as const,
      ...words.map((delta) => ({ type: "text-delta", id: "text", delta }) as const),
      { type: "text-end", id: "text" } as const,
      { type: "finish", finishReason: { unified: "stop", raw: undefined }, usage } as const,
    ]
    return { stream: simulateReadableStream({ chunks, chunkDelayInMs: WORD_MS }) }
  },
})

export function sampleChat(): UIMessage[] {
  const message = (id: string, role: UIMessage["role"], text: string): UIMessage => ({ id, role, parts: [{ type: "text", text }] })

  return Array.from({ length: SAMPLE_TURNS }, (_, turn) => {
    const topic = TOPICS[turn % TOPICS.length]
    const question = turn === 0 ? "A long chat to scroll through" : `Question ${turn}: can you help me with ${topic}?`
    const answer = `Answer ${turn}: yes, gladly. This page loads only the newest messages, and earlier ones when you scroll up.`

    return [message(`q${turn}`, "user", question), message(`a${turn}`, "assistant", answer)]
  }).flat()
}
