// The entry of `ursula-client/find`. `index.ts` explains the name of the folder.

export * from "../find.js"
