// The events that bindings of editors expect from a provider of Yjs.

export type YjsConnection = "connecting" | "connected" | "disconnected"

export interface YjsEvents {
  /** Follows `connect` and `disconnect`, not the network. The `status` of the provider says if edits are stored. */
  status: { status: YjsConnection }
  /** True when the document has caught up after `connect`, and false when it no longer follows the stream. */
  sync: boolean
  /** The same, by the name that Tiptap uses. */
  synced: boolean
}

export type Listener<E extends keyof YjsEvents> = (value: YjsEvents[E]) => void

export class Emitter {
  /** Bindings also listen for events of other providers, such as `reload`, so any name is accepted. */
  readonly #listeners = new Map<string, Set<Listener<never>>>()

  on<E extends keyof YjsEvents>(event: E, listener: Listener<E>): void {
    const listeners = this.#listeners.get(event) ?? new Set()
    listeners.add(listener)
    this.#listeners.set(event, listeners)
  }

  off<E extends keyof YjsEvents>(event: E, listener: Listener<E>): void {
    this.#listeners.get(event)?.delete(listener)
  }

  emit<E extends keyof YjsEvents>(event: E, value: YjsEvents[E]): void {
    const listeners = [...(this.#listeners.get(event) ?? [])] as Listener<E>[]
    for (const listener of listeners) {
      try {
        listener(value)
      } catch (error) {
        // A fault of the page must not keep edits from being stored.
        console.error(`ursula: a listener for ${event} has failed:`, error)
      }
    }
  }
}
