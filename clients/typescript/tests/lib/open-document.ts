// The script of the page in `bench-yjs.ts`.
import { ursula } from "ursula-client"
import { YjsProvider } from "ursula-client/yjs"
import * as Y from "yjs"

async function load(name: string): Promise<{ text: string; ms: number }> {
  const [began, doc] = [performance.now(), new Y.Doc()]
  const provider = new YjsProvider(ursula(location.origin), name, doc, { compactEvery: Infinity })
  await provider.loaded
  const opened = { text: doc.getText("body").toString(), ms: performance.now() - began }
  await provider.destroy()
  return opened
}

Object.assign(globalThis, { load })
