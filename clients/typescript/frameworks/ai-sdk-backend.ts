// A backend in a process of its own. Its arguments are the URL of the server, and the timeout of answers.
import { Backend } from "./ai-sdk-world.js"

const [url = "", timeoutMs] = process.argv.slice(2)
const backend = await Backend.start({ after() {} }, url, { timeoutMs: Number(timeoutMs), onError: console.error })
setInterval(() => {
  if (backend.calls[0]?.abortSignal?.aborted) console.log("aborted")
}, 20)
console.log(backend.api)
