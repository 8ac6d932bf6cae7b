// Keeps Next.js from rendering a page that reads a stream only once, at the build. Next.js replaces the global `fetch`.

/** Options of a read, which other runtimes ignore. `cache: "no-store"` would also bypass the caches of browsers and proxies. */
export const RENDER_ON_REQUEST = { next: { revalidate: 0 } }

/** Whether Next.js has refused such a read at the build. It must get this error back, and at once. */
export function endsPrerendering(thrown: unknown): boolean {
  return thrown instanceof Error && "digest" in thrown
}
