// Finds a text in the current messages of many chats.

import type { UIMessage } from "ai"

import type { Ursula } from "../../client.js"
import { read } from "../../read/filtered.js"
import { matches } from "../../read/search.js"
import { ignoring } from "../../transport/errors.js"
import { sourceFor } from "../../transport/sources.js"
import { attributes } from "../../write/attributes.js"
import { idOf, streamOf } from "../runs.js"
import { IS_MESSAGE, visibleText } from "./records.js"
import type { ChatRecord, MessageRecord, TurnRecord } from "./records.js"

/** The text on each side of a match. */
const CONTEXT_CHARS = 60
/** The most matches of one chat that the server returns. */
const OF_CHAT_MAX = 100_000

/** A message that has a text. */
export interface ChatMatch {
  /** The id of the chat. Nothing if it has more than 255 bytes. */
  chat: string | undefined
  title: string | undefined
  messageId: string
  role: UIMessage["role"]
  /** The text with what surrounds it. */
  snippet: string
}

/** What a search needs to know of a chat. */
interface Searched {
  name: string
  title: string | undefined
  /** The edits, and the answers that were generated again. */
  replacements: { offset: string; index: number }[]
  /** The messages whose newest match was seen. */
  seen: Set<string>
}

export async function search(client: Ursula, text: string, prefix: string, limit: number, signal?: AbortSignal): Promise<ChatMatch[]> {
  const pattern = new RegExp(RegExp.escape(text), "iu")
  const contains = /[^\p{Cs}]{1,200}/u.exec(text)?.[0]
  if (contains === undefined) return []

  // The server takes no long text, and no half of a letter. The pattern decides.
  const question = { prefix, where: IS_MESSAGE, contains, ignoreCase: true, join: "none", last: OF_CHAT_MAX, signal }
  const found: ChatMatch[] = []
  let chat: Searched | undefined

  // The server also finds the text in ids and in tools, so more of its matches may be needed.
  for await (const { stream, offset, data } of matches<MessageRecord>(sourceFor(client, "client").http, question, limit)) {
    const name = stream.slice(prefix.length)
    const snippet = snippetOf(visibleText(data.message), pattern)
    if (snippet === undefined || name.includes("/")) continue

    if (chat?.name !== stream) chat = await describe(client, stream, signal)
    const isReplaced = chat?.replacements.some((later) => later.offset > offset && later.index <= data.index)
    if (!chat || isReplaced || chat.seen.has(data.message.id)) continue

    chat.seen.add(data.message.id)
    found.push({ chat: idOf(name), title: chat.title, messageId: data.message.id, role: data.message.role, snippet })
    if (found.length === limit) break
  }
  return found
}

/** Nothing if the chat was deleted meanwhile. */
async function describe(client: Ursula, name: string, signal?: AbortSignal): Promise<Searched | undefined> {
  const stream = streamOf<ChatRecord, never>(client, name)
  const asked = Promise.all([attributes(stream, { signal }), read(stream, { where: ["/type=chat-turn", "/replaces"], signal })])
  const answers = await asked.catch(ignoring("stream_not_found", "stream_gone"))
  if (!answers) return undefined

  const { title } = answers[0].attributes
  const replacements = answers[1].map(({ offset, data }) => ({ offset, index: (data as TurnRecord).replaces! }))
  return { name, title: typeof title === "string" ? title : undefined, replacements, seen: new Set() }
}

function snippetOf(text: string, pattern: RegExp): string | undefined {
  const match = pattern.exec(text)
  if (!match) return undefined

  const [start, end] = [Math.max(0, match.index - CONTEXT_CHARS), match.index + match[0].length + CONTEXT_CHARS]
  const line = text.slice(start, end).replace(/\p{Cs}/gu, "").replace(/\s+/g, " ")
  return `${start > 0 ? "…" : ""}${line}${end < text.length ? "…" : ""}`
}
