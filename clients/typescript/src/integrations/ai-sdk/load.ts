// Opens the log of a chat: its last checkpoint, the newest messages before that, and the records after it.

import type { Ursula } from "../../client.js"
import type { Message } from "../../read/events.js"
import { last as lastRecords } from "../../read/last.js"
import { isOneOf } from "../../transport/errors.js"
import { advance } from "./cache.js"
import type { Cached } from "./cache.js"
import { Log } from "./log.js"
import type { OnEvent } from "./log.js"
import { readWithoutCheckpoint } from "./migrate.js"
import { MISSING } from "./records.js"
import type { ChatStream, Checkpoint } from "./records.js"

/** A trim can overtake a load. */
const ATTEMPTS_MAX = 5

export interface LoadOptions {
  /** The least number of messages. */
  last: number
  cached?: Cached
  /** Whether a fork gets records for the messages that it has from the snapshot of its source. */
  mayWrite?: boolean
  signal?: AbortSignal
  onEvent?: OnEvent
}

/**
 * A missing stream is an empty chat.
 * @throws if the chat is a fork that has lost its history
 */
export async function load(client: Ursula, stream: ChatStream, options: LoadOptions): Promise<Log> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await loadOnce(client, stream, options)
    } catch (error) {
      if (isOneOf(error, MISSING)) return new Log(stream, options.last, options.signal)
      if (!isOneOf(error, ["offset_gone"]) || attempt === ATTEMPTS_MAX) throw error
    }
  }
}

async function loadOnce(client: Ursula, stream: ChatStream, { last, cached, mayWrite, signal, onEvent }: LoadOptions): Promise<Log> {
  const lastCheckpoint = lastRecords(stream, 1, { where: "/type=chat-checkpoint", signal }) as Promise<Message<Checkpoint>[]>
  const [info, [checkpoint]] = await Promise.all([stream.info({ signal }), lastCheckpoint])

  const log = new Log(stream, last, signal)
  log.earliest = info.earliest
  let needsSource = false

  if (checkpoint) {
    const known = cached && cached.earliest === info.earliest ? await advance(stream, cached, checkpoint) : undefined
    await log.open(checkpoint, known, known && cached?.tokens)
    if (log.next !== info.next) await log.catchUp(signal, onEvent)
  } else {
    needsSource = await readWithoutCheckpoint(client, log, info, { signal, onEvent })
  }

  await log.stopOrphan()
  if (needsSource && mayWrite) await log.save()
  return log
}
