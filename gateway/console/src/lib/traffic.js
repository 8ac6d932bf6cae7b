// Turns the counters of gateways into rates. Behind a load balancer, each answer can come from another gateway. Pure.

/**
 * @typedef {{ appends: number, appended_bytes: number, delivered_bytes: number }} Amounts
 * @typedef {Amounts & { gateway: string, uptime_ms: number }} Counters Since the start of one gateway's process.
 * @typedef {Amounts & { gateways: number }} Rates For each second, summed over so many gateways.
 */

const AMOUNTS = /** @type {const} */ (["appends", "appended_bytes", "delivered_bytes"])
/** A gateway that has not answered for this long no longer counts. */
const FORGET_AFTER_MS = 30_000

export class TrafficMeter {
  /** The last two answers of each gateway. @type {Map<string, { earlier: Counters | undefined, latest: Counters, seenAt: number }>} */
  #gateways = new Map()

  /** Returns nothing until a gateway has answered twice. @param {Counters} counters @param {number} now @returns {Rates | undefined} */
  add(counters, now) {
    const earlier = this.#gateways.get(counters.gateway)?.latest
    // Answers within a second can be the same one.
    const isRepeated = earlier !== undefined && counters.uptime_ms <= earlier.uptime_ms
    if (!isRepeated) this.#gateways.set(counters.gateway, { earlier, latest: counters, seenAt: now })

    for (const [gateway, { seenAt }] of this.#gateways) {
      if (now - seenAt > FORGET_AFTER_MS) this.#gateways.delete(gateway)
    }
    return this.#rates()
  }

  #rates() {
    const rates = { gateways: 0, appends: 0, appended_bytes: 0, delivered_bytes: 0 }

    for (const { earlier, latest } of this.#gateways.values()) {
      if (!earlier) continue
      const seconds = (latest.uptime_ms - earlier.uptime_ms) / 1000
      for (const amount of AMOUNTS) rates[amount] += (latest[amount] - earlier[amount]) / seconds
      rates.gateways += 1
    }
    return rates.gateways > 0 ? rates : undefined
  }
}
