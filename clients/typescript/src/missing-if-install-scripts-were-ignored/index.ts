// The entry of the package. An install from Git with `--ignore-scripts` builds nothing, and npm lets no package object to that.
// The error of the first import shows only a path, so the name of this folder states the cause.

export * from "../index.js"
