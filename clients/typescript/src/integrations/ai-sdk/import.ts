// Stores messages from elsewhere as a new chat.

import type { UIMessage } from "ai"

import { toJson } from "../../transport/json.js"
import { randomName } from "../../transport/runtime.js"
import { NO_EARLIER } from "./history.js"
import type { Log } from "./log.js"
import { hasParts } from "./requests.js"

const ROLES = ["system", "user", "assistant"]
const ATTEMPTS_MAX = 5

/** @throws TypeError that names the first message that a page could not show */
export function checkMessages(messages: UIMessage[]): void {
  if (!Array.isArray(messages)) throw new TypeError("expected an array of UI messages")
  const ids = new Set<string>()

  for (const [index, message] of messages.entries()) {
    if (!hasParts(message) || !ROLES.includes(message.role)) {
      throw new TypeError(`message ${index} needs an \`id\`, \`parts\`, and one of the roles ${ROLES.join(", ")}`)
    }
    if (ids.has(message.id)) throw new TypeError(`message ${index} has the id ${JSON.stringify(message.id)} of an earlier one`)

    // It throws for values that JSON would change.
    toJson(message, false)
    ids.add(message.id)
  }
}

/** The messages count with their checkpoint, so an import that is interrupted leaves an empty chat, and can be repeated. */
export async function importInto(load: () => Promise<Log>, messages: UIMessage[]): Promise<{ log: Log; isNew: boolean }> {
  const turn = randomName()

  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const log = await load()
    if (log.messages.length > 0) {
      if (messages.every(({ id }, index) => log.messages[index]?.id === id)) return { log, isNew: log.turn === turn }
      throw new Error(`The chat ${log.stream.name} has other messages. Import into a new chat, or clear this one first.`)
    }

    log.restore({ messages, earlier: NO_EARLIER, turn, status: "done", next: log.next })
    await log.save()
    if (log.isSaved) return { log, isNew: true }
  }
  throw new Error("The chat is closed, or other requests change it at the same time.")
}
