// Fixed times and limits of the main entry. This file imports nothing, so that bundlers can inline them.

// Requests

export const PATIENCE_MS = 300_000
/** The patience before a server has ever responded: its address may be wrong. */
export const FIRST_PATIENCE_MS = 5000
/** The time until the head of a response, longer than that of a long poll at the server. */
export const RESPONSE_MS = 60_000
/** Uploads may take longer: this is the least speed, in bytes. */
export const BYTES_PER_MS = 16
/** Browsers send small bodies even if the page is closed, up to 64 KiB at a time. */
export const KEEP_ALIVE_LENGTH = 8 << 10
/** The first pause before a retry, which doubles each time, and the longest one. */
export const PAUSE_MIN_MS = 100
export const PAUSE_MAX_MS = 5000
/** The time that a token function may take: the patience of the client, within these limits. */
export const CALL_MIN_MS = 1000
export const CALL_MAX_MS = 30_000
/** A token is replaced so long before its end, or after half of its time if that is later. */
export const REFRESH_AHEAD_MS = 60_000
/** The least time between such early calls of a token function. */
export const REFRESH_GAP_MS = 1000

// Writers

/** Proxies often limit requests to 1 MB. */
export const BATCH_LENGTH = 512 << 10
export const IN_FLIGHT_MAX = 4
/** How long a message waits for others while a batch is in flight. */
export const LINGER_MS = 5
/** The greatest epoch and sequence number. */
export const NUMBER_MAX = 2 ** 53 - 1
/** A writer draws its epoch from so many, so that two that start together have different ones. */
export const EPOCHS = 2 ** 24
/** Other programs use the time in milliseconds as epoch. They can take over again after a minute. */
export const CLOCK = 2 ** 40
export const EPOCHS_OF_CLOCK = 60_000
/** How often a writer that has stored nothing yet draws another epoch because it was fenced. */
export const ATTEMPTS_MAX = 10

// Requests that writers share

/** How long a line waits for the end of the request before it. */
export const LINE_LINGER_MS = 5
export const LINES_MAX = 1000
/** A character has up to three bytes, and proxies often limit requests to 1 MB. */
export const REQUEST_LENGTH = 256 << 10
/** A longer append gains nothing from sharing a request. */
export const LINE_LENGTH = 64 << 10
/** The time until the next try, after an earlier server or a proxy has refused such a request. */
export const REFUSED_MS = 60_000

// Readers

/** Messages of one response. A server without `format=records` takes this for a number of bytes. */
export const PAGE = 1_000_000
/** The longest pause after a planned end, unless the server names another. */
export const RECONNECT_MS = 150
export const RECONNECT_MAX_MS = 30_000
/** The most names and prefixes of a request, and their size. A server takes 64 KiB for the URL and the headers together. */
export const SELECTED_MAX = 4096
export const SELECTION_BYTES_MAX = 60 << 10
/** How often streams are read on a server that cannot follow many of them. */
export const POLL_MS = 1000

// Erasures

/** The first pause between two requests for the status of an erasure, which doubles each time, and the longest one. */
export const POLL_MIN_MS = 100
export const POLL_MAX_MS = 5000

// Workers

/** A lease is renewed so often during its time. */
export const RENEWALS = 3
/** A report without an answer is sent again so often during the time of a lease, and at least after this time. */
export const HEDGES = 4
export const REPORT_MS = 5000
/** The most leases that the server takes in one report, and gives in one claim. */
export const REPORTS_MAX = 1024
export const CLAIMS_MAX = 256
/** A worker with a free slot claims after this time, whatever its waits say. */
export const CLAIM_EVERY_MS = 60_000
/** The time between claims at an older gateway, and after errors. */
export const CLAIM_POLL_MS = 1000
/** A worker outlasts so many claims while its subscription is deleted and created again. */
export const MISSING_CLAIMS_MAX = 5
/** The time limit of a wait, which the server ends after 20 seconds, and the least time between waits without work. */
export const WAIT_MS = 30_000
export const WAIT_GAP_MS = 250
/** The time until a worker tries again what an older gateway lacks. */
export const OLD_GATEWAY_MS = 10_000
export const RETRY_AFTER_MAX_MS = 86_400_000
export const WAKES_MAX_AGE_SECONDS = 3600

// States

export const CHECKPOINT_EVERY = 1000
