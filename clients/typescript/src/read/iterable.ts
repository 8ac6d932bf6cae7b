// Async iterators that end at once when their caller leaves, also while they wait for the server.

/** Events as they arrive. `return()` ends the connection; so does leaving a `for await` loop. */
export class Events<E> implements AsyncIterableIterator<E> {
  #stop = new AbortController()
  #events: AsyncGenerator<E, unknown, void>

  constructor(signal: AbortSignal | undefined, start: (signal: AbortSignal) => AsyncGenerator<E, unknown, void>) {
    const own = this.#stop.signal
    this.#events = start(signal ? AbortSignal.any([signal, own]) : own)
  }

  next(): Promise<IteratorResult<E, void>> {
    // Each message takes this path, and an `async` method would cost it two more promises.
    return this.#events.next().then(withoutValue, this.#onError)
  }

  #onError = (error: unknown): IteratorResult<E, void> => {
    if (!this.#stop.signal.aborted) throw error
    return { done: true, value: undefined }
  }

  async return(): Promise<IteratorResult<E, void>> {
    this.#stop.abort()
    await this.#events.return(undefined).catch(() => {})
    return { done: true, value: undefined }
  }

  [Symbol.asyncIterator](): this {
    return this
  }
}

/** Events up to a position. Await it for all of them in an array, or iterate over a stream that is too large for that. */
export class Content<E> extends Events<E> implements PromiseLike<E[]> {
  then<A = E[], B = never>(
    onFulfilled?: ((events: E[]) => A | PromiseLike<A>) | null,
    onRejected?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    return this.#all().then(onFulfilled, onRejected)
  }

  async #all(): Promise<E[]> {
    const all: E[] = []
    for await (const event of this) all.push(event)
    return all
  }
}

/** The result of a generator is no concern of a program. */
function withoutValue<E>(result: IteratorResult<E, unknown>): IteratorResult<E, void> {
  return result.done ? { done: true, value: undefined } : result
}
