/** The `start.mjs` of an example defines this for its page. */
declare var URSULA_URL: string | undefined
