// Pauses, which end when the device is online again.

/** Waits. A browser that is online again does not wait any longer. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted()
    const end = () => {
      clearTimeout(timer)
      signal?.removeEventListener("abort", end)
      globalThis.removeEventListener?.("online", end)
      if (signal?.aborted) reject(signal.reason)
      else resolve()
    }
    const timer = setTimeout(end, ms)
    signal?.addEventListener("abort", end)
    globalThis.addEventListener?.("online", end)
  })
}
