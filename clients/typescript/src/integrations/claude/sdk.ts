// The types of the Claude Agent SDK that a store needs, and its one function. This package builds and loads without the SDK.

export interface SessionKey {
  projectKey: string
  sessionId: string
  subpath?: string
}

export interface Entry {
  type: string
  uuid?: string
  timestamp?: string
  [field: string]: unknown
}

export interface Summary {
  sessionId: string
  mtime: number
  data: Record<string, unknown>
}

export type FoldSummary = (previous: Summary | undefined, key: SessionKey, entries: Entry[]) => Summary

let fold: Promise<FoldSummary> | undefined

/** `foldSessionSummary` of the installed SDK, which alone knows the fields of a summary. */
export function loadFold(): Promise<FoldSummary> {
  // @ts-ignore: the SDK is an optional peer, and too large to install for a build.
  return (fold ??= import("@anthropic-ai/claude-agent-sdk").then(
    (sdk: { foldSessionSummary: FoldSummary }) => sdk.foldSessionSummary,
    (cause: unknown) => {
      throw new Error("ursula-client/claude needs a package: npm install @anthropic-ai/claude-agent-sdk", { cause })
    },
  ))
}
