// The hooks. Components that ask for the same thing share one store, and so one connection.

import { useEffect, useMemo, useRef, useState, useSyncExternalStore } from "react"

import type { Ursula } from "../../client.js"
import type { Message } from "../../read/events.js"
import type { Fold } from "../../read/state.js"
import type { Stream } from "../../stream.js"
import { toJson } from "../../transport/json.js"
import { sourceFor } from "../../transport/sources.js"
import { idText } from "../runs.js"
import type { Id } from "../runs.js"
import { ListStore } from "./list.js"
import type { List, ListOptions } from "./list.js"
import type { Progress, Store } from "./store.js"
import { EventsStore, FoldStore, ServerStateStore } from "./streams.js"
import type { EventsOptions } from "./streams.js"

/** So many renders in a row with a new client show that the component creates it. */
const NEW_OWNERS_MAX = 10

/** What `useUrsulaChat` needs of an `UrsulaChatTransport`, without a type of the AI SDK. */
interface ChatTransport {
  store(options: any): Store<object> & { use(options: { current: any }): () => void }
}

/** The events of a stream, as they are stored. A stream that does not exist yet has none. */
export function useEvents<T>(stream: Stream<T, any>, options: EventsOptions = {}): Progress & { events: Message<T>[] } {
  const { http, path } = sourceFor(stream, "stream")
  return useSnapshot(useStore(http, ["events", path, options], () => new EventsStore(stream, options)))
}

/** The state that a fold of the server computes. Nothing while the stream does not exist. */
export function useStreamState<S>(stream: Stream<any, S>): Progress & { state: S | undefined }
/** The state that `fold` computes from all events. A component keeps its first `fold` and `initial`. */
export function useStreamState<T, V>(stream: Stream<T, any>, fold: Fold<V, T>, initial: V): Progress & { state: V }
export function useStreamState(stream: Stream<any, any>, fold?: Fold<any, any>, initial?: unknown): Progress & { state: unknown } {
  const { http, path } = sourceFor(stream, "stream")
  const [first] = useState({ fold, initial })

  const create = (): Store<{ state: unknown }> => (first.fold ? new FoldStore(stream, first.fold, first.initial) : new ServerStateStore(stream))
  return useSnapshot(useStore(http, ["state", path, identityOf(first.fold), identityOf(first.initial)], create))
}

/** A list of streams that stays up to date. `A` is the type of their attributes. */
export function useStreams<A = Record<string, unknown>>(client: Ursula, options: ListOptions = {}): Progress & List<A> {
  return useSnapshot(useStore(sourceFor(client, "client").http, ["list", options], () => new ListStore<A>(client, options)))
}

/** A chat of the AI SDK. `transport` is an `UrsulaChatTransport`. */
export function useUrsulaChat<T extends ChatTransport>(
  options: { transport: T } & Parameters<T["store"]>[0],
): ReturnType<ReturnType<T["store"]>["current"]> {
  const { transport, id, last }: { transport: T; id: Id; last?: number } = options
  const store = useStore(transport, ["chat", idText(id), last ?? null], () => transport.store(options))

  const latest = useRef(options)
  useEffect(() => void (latest.current = options))
  useEffect(() => store.use(latest), [store])

  return useSnapshot(store) as ReturnType<ReturnType<T["store"]>["current"]>
}

function useSnapshot<C>(store: Store<C>): Progress & C {
  return useSyncExternalStore(store.subscribe, store.current, store.initial)
}

/** Weak, because a render can be discarded, and one on a server never subscribes. */
const stores = new WeakMap<object, Map<string, WeakRef<Store<unknown>>>>()

/** The store that a client or a transport has for a question. */
function useStore<S extends Store<unknown>>(owner: object, question: unknown[], create: () => S): S {
  const key = toJson(question)
  useStableOwner(owner, key)

  return useMemo(() => {
    const own = stores.get(owner) ?? new Map<string, WeakRef<Store<unknown>>>()
    stores.set(owner, own)
    for (const [other, store] of own) if (store.deref()?.hasStopped !== false) own.delete(other)

    const store = (own.get(key)?.deref() as S | undefined) ?? create()
    own.set(key, new WeakRef(store))
    return store
  }, [owner, key])
}

/** A new client in each render would load everything again, which causes the next render. */
function useStableOwner(owner: object, key: string): void {
  const last = useRef({ owner, key, changes: 0 })

  useEffect(() => {
    const changes = owner !== last.current.owner && key === last.current.key ? last.current.changes + 1 : 0
    last.current = { owner, key, changes }
    if (changes === NEW_OWNERS_MAX) throw new TypeError("create the client or the transport outside of the component, or in `useMemo`")
  })
}

const identities = new WeakMap<object, number>()
let identityCount = 0

/** Stands for a function or an object in a key. */
function identityOf(value: unknown): string {
  if (Object(value) !== value) return `${typeof value} ${String(value)}`

  if (!identities.has(value as object)) identities.set(value as object, identityCount++)
  return `object ${identities.get(value as object)}`
}
