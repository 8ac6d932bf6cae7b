// A page for the tests of hooks. `show` renders components in strict mode, each of which puts its result into `results`.
import { Component, StrictMode } from "react"
import type { ReactNode } from "react"
import { createRoot } from "react-dom/client"
import { ursula } from "ursula-client"
import { UrsulaChatTransport } from "ursula-client/ai-sdk"
import * as hooks from "ursula-client/react"

const results: unknown[] = []
const root = createRoot(document.body)
let renders = 0

function Probe({ place, useResult }: { place: number; useResult: () => unknown }) {
  results[place] = useResult()
  return null
}

class Boundary extends Component<{ children: ReactNode }> {
  override state = { error: undefined }

  static getDerivedStateFromError = (error: unknown) => ({ error })

  override render() {
    return this.state.error ? String(this.state.error) : this.props.children
  }
}

function show(...uses: (() => unknown)[]): void {
  const probes = uses.map((useResult, place) => <Probe key={place} {...{ place, useResult }} />)
  root.render(<StrictMode><Boundary key={renders++}>{probes}</Boundary></StrictMode>)
}

Object.assign(globalThis, { ...hooks, ursula, UrsulaChatTransport, results, show })
