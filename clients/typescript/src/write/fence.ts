// What a writer knows about the lease that it belongs to.

import type { UrsulaError } from "../transport/errors.js"

/** Ties a writer to a lease. It has this epoch, and never draws another. */
export interface Fence {
  epoch: number
  /** Where the stream ended at the claim, if it is the leased one. The writer must reach no later stream of that name. */
  ifMatch: string | undefined
  /** Throws if the lease is lost. */
  check(): void
  /** The server has refused the epoch. */
  onStale(error: UrsulaError): void
  /** Whether an earlier attempt of the handler has closed the stream, so that the output of this one is a repeat. */
  isRepeat(closed: UrsulaError): Promise<boolean>
}
