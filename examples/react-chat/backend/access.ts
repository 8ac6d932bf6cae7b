// The key of this backend, and the access tokens that it signs.
import { createPrivateKey, generateKeyPairSync } from "node:crypto"
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs"
import { resolve } from "node:path"

import { SignJWT } from "jose"
import { ursula } from "ursula-client"
import type { Claims, Grant } from "ursula-client"

export const URSULA_URL = process.env["URSULA_URL"] || "http://127.0.0.1:4437"
export const PUBLIC_KEY = resolve("keys/public.pem")
const PRIVATE_KEY = "keys/private.pem"
const TOKEN_SECONDS = 300

if (!existsSync(PRIVATE_KEY)) {
  const pair = generateKeyPairSync("ed25519")
  mkdirSync("keys", { recursive: true })
  writeFileSync(PUBLIC_KEY, pair.publicKey.export({ type: "spki", format: "pem" }))
  writeFileSync(PRIVATE_KEY, pair.privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 })
}

export const secret = readFileSync(PRIVATE_KEY, "utf8")
const key = createPrivateKey(secret)

export const prefixOf = (user: string): string => `react-chat/users/${user}/`

/** A page reads the chats of its user, and changes them only through the backend. */
export function tokenFor(user: string): Promise<string> {
  return sign(user, { bucket: "default", prefix: prefixOf(user), permissions: ["read"] })
}

function sign(sub: string, grant: Grant): Promise<string> {
  const claims: Claims = { aud: "ursula", exp: Date.now() / 1000 + TOKEN_SECONDS, sub, ...grant }
  return new SignJWT(claims).setProtectedHeader({ alg: "EdDSA" }).sign(key)
}

export const client = ursula(URSULA_URL, {
  token: () => sign("backend", { bucket: "default", prefix: "react-chat/", permissions: ["read", "append", "create", "delete"] }),
})
