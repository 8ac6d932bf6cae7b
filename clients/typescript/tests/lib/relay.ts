// Relays TCP connections, and can make the open ones silent, as the death of a machine does.
import { once } from "node:events"
import { connect, createServer } from "node:net"
import type { AddressInfo, Socket } from "node:net"

import type { Owner } from "./processes.js"

export class Relay {
  url = ""
  port = 0
  connections = 0
  /** So many further connections are silent from their start. */
  doomed = 0
  readonly #working = new Set<Socket>()

  static async start(owner: Owner, server: string, host = "127.0.0.1", port = 0): Promise<Relay> {
    const relay = new Relay()
    const sockets: Socket[] = []
    const listener = createServer((near) => {
      const far = connect(Number(new URL(server).port), "127.0.0.1")
      sockets.push(near, far)
      relay.connections += 1
      if (relay.doomed > 0) relay.doomed -= 1
      else relay.#working.add(near).add(far)
      relay.#pass(near, far)
      relay.#pass(far, near)
    })
    await once(listener.listen(port, host), "listening")
    relay.port = (listener.address() as AddressInfo).port
    relay.url = `http://${host}:${relay.port}`
    owner.after(() => {
      listener.close()
      for (const socket of sockets) socket.destroy()
    })
    return relay
  }

  silence(): void {
    this.#working.clear()
  }

  #pass(source: Socket, sink: Socket): void {
    source.on("data", (data) => this.#working.has(source) && sink.write(data))
    source.on("close", () => this.#working.delete(source) && sink.end())
    source.on("error", () => {})
  }
}
