// Accounts with passwords. Each is a stream with one event. An application would use its own sign-in instead.
import { randomBytes, scrypt, timingSafeEqual } from "node:crypto"
import { promisify } from "node:util"

import { client } from "./access.ts"

const HASH_BYTES = 32

const hashOf = promisify<string, string, number, Buffer>(scrypt)

/** The first sign-in with a name creates its account. */
export async function signIn(user: string, password: string): Promise<"created" | "known" | "refused"> {
  const account = client.stream<{ salt: string; hash: string }>(`react-chat/accounts/${user}/password`)

  const salt = randomBytes(16).toString("hex")
  const hash = (await hashOf(password, salt, HASH_BYTES)).toString("hex")
  await account.create({ messages: [{ salt, hash }] })

  const stored = (await account.read())[0]!.data
  if (stored.salt === salt) return "created"

  const isRight = timingSafeEqual(Buffer.from(stored.hash, "hex"), await hashOf(password, stored.salt, HASH_BYTES))
  return isRight ? "known" : "refused"
}
