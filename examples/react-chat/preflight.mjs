// `npm start` runs this first. It checks that a server answers, and installs the packages if this folder is in a checkout of Ursula.
import { execSync } from "node:child_process"
import { existsSync } from "node:fs"

const url = process.env.URSULA_URL || "http://127.0.0.1:4437"

if (!(await serverAnswers())) {
  console.error(`No Ursula server answers at ${url}.`)
  console.error("Start one with `ursula dev`, or with `cargo run` in a checkout. URSULA_URL names another server.")
  process.exit(1)
}

if (!existsSync("node_modules/ursula-client")) {
  installFromCheckout()
}

/** @returns {Promise<boolean>} */
async function serverAnswers() {
  try {
    const response = await fetch(new URL("/health", url), { signal: AbortSignal.timeout(10_000) })
    return response.ok
  } catch {
    return false
  }
}

function installFromCheckout() {
  if (!existsSync("../../clients/typescript/package.json")) {
    console.error("The client of Ursula is not installed. Install it from a checkout, which you name by its absolute path:")
    console.error('  npm install "git+file://CHECKOUT"')
    process.exit(1)
  }

  console.log("Building the client and installing the packages. Only the first start does this.")
  // A copy instead of a link, so that the client uses the packages of this folder.
  execSync("npm install --no-save --install-links ../..", { stdio: "inherit" })
}
