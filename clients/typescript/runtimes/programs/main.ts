// `main URL SCENARIO`, for Bun and Deno. The process must end by itself, and only after the scenario.
import { argv } from "node:process"

import { manyReaders, scenarios } from "./scenarios.js"

const [url = "", name = ""] = argv.slice(2)
const scenario = name === "many readers" ? manyReaders : scenarios[name]
if (!scenario) throw new Error(`there is no scenario "${name}"`)
await scenario(url)
console.log("passed")
