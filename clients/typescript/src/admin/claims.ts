// The claims of an access token, as types. A backend signs them with a library for JSON Web Tokens.

export type Permission = "read" | "append" | "create" | "delete" | "erase" | "snapshot" | "fold" | "subscribe" | "manage"

/** What a token permits on one `stream`, or on all that begin with `prefix`. With neither, `whole_buckets` must name its bucket. */
export type Grant = { bucket: string; permissions: Permission[] } & ({ stream?: string; prefix?: never } | { prefix: string; stream?: never })

/** What an access token says. Times are seconds since 1970. */
export type Claims = Grant & {
  /** `ursula`, or the setting `token_audience`. */
  aud: string
  exp: number
  /** The user, for the audit log and for quotas. */
  sub?: string
  nbf?: number
  iat?: number
  /** Further grants. */
  grants?: Grant[]
  whole_buckets?: string[]
  /** Permits prefixes that end with a letter or digit. */
  open_ended?: boolean
  limits?: { requests_per_second?: number; bytes_per_second?: number; readers?: number }
}
