// Lets a worker in Python answer: `worker.py`. Each answer is a job, which is a stream with the question and then the chunks.
import { Readable } from "node:stream"

import type { UIMessageChunk } from "ai"
import type { Generate } from "ursula-client/ai-sdk"

import { client } from "./access.ts"

export const askWorker: Generate = async ({ messages, abortSignal }) => {
  const job = client.stream<any>(`react-chat/jobs/${crypto.randomUUID()}`, { ttlSeconds: 3600 })
  const from = await job.append({ type: "question", messages })
  await job.setTimer("silence", { idleMs: 60_000, data: { type: "error", errorText: "No worker has answered." }, close: true })

  async function* chunks(): AsyncGenerator<UIMessageChunk> {
    try {
      for await (const { data } of job.follow({ from, signal: abortSignal })) {
        yield data
        if (data.type === "finish") return
      }
    } finally {
      // This also ends the worker of an answer that was stopped.
      await job.delete()
    }
  }
  return Readable.toWeb(Readable.from(chunks())) as ReadableStream<UIMessageChunk>
}
