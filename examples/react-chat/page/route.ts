// The open chat is in the address, so a reload and a second tab show the same.
import { useSyncExternalStore } from "react"

export function linkTo(chat: string, message?: string): string {
  return `#${new URLSearchParams({ chat, ...(message && { message }) })}`
}

export function openNewChat(): void {
  location.hash = linkTo(crypto.randomUUID())
}

export function useRoute(): { chat: string | null; message: string | null } {
  const route = new URLSearchParams(useSyncExternalStore(onHashChange, () => location.hash.slice(1)))
  return { chat: route.get("chat"), message: route.get("message") }
}

function onHashChange(listener: () => void): () => void {
  addEventListener("hashchange", listener)
  return () => removeEventListener("hashchange", listener)
}
