// Shows the events of a chat. The page has no other state, so a reload or a second window shows the same.

/**
 * @typedef {object} Turn
 * @property {Element} answer
 * @property {Element} status
 * @property {HTMLButtonElement} approve
 * @property {string} [messageId] the attempt whose tokens `answer` has
 * @property {boolean} [hasEnded]
 */

const RECONNECT_MS = 1000

const chat = location.hash.slice(1) || "first"
const stopButton = document.querySelector("#stop")
const output = document.querySelector("output")
/** @type {Map<string, Turn>} */
const turns = new Map()

document.querySelector("h1").textContent = `chats/${chat}`

// A browser does not load the page again if only the part after # changes.
addEventListener("hashchange", () => location.reload())

document.querySelector("form").addEventListener("submit", (event) => {
  event.preventDefault()
  const input = document.querySelector("input")
  press({ button: "ask", text: input.value })
  input.value = ""
})
for (const suggestion of document.querySelectorAll("nav button")) {
  suggestion.addEventListener("click", () => press({ button: "ask", text: suggestion.textContent }))
}
stopButton.addEventListener("click", () => press({ button: "stop" }))

const ursulaUrl = await fetch("/ursula-url").then((response) => response.text())
follow()

/** @param {Record<string, string>} request */
async function press(request) {
  try {
    const response = await fetch("/", { method: "POST", body: JSON.stringify({ chat, ...request }) })
    output.value = await response.text()
  } catch {
    output.value = "The web service does not answer."
  }
}

/** @param {string} position where to continue after a failed request */
function follow(position = "") {
  const stream = `chats/${encodeURIComponent(chat)}`
  const source = new EventSource(`${ursulaUrl}/v1/stream/${stream}?offset=-1&live=sse&missing=wait${position}`)

  source.addEventListener("data", (message) => {
    position = `&lastEventId=${message.lastEventId}`
    for (const event of JSON.parse(message.data)) show(event)

    const isIdle = [...turns.values()].every((turn) => turn.hasEnded)
    stopButton.toggleAttribute("disabled", isIdle)
  })

  source.addEventListener("error", (event) => {
    if (event instanceof MessageEvent) {
      source.close()
      output.value = JSON.parse(event.data).error.message
    } else if (source.readyState === EventSource.CLOSED) {
      setTimeout(follow, RECONNECT_MS, position)
    }
  })
}

/** @param {Record<string, string>} event */
function show(event) {
  switch (event?.type) {
    case "question":
      return addTurn(event.turn, event.content)
    case "approved":
      endApproval("approved")
      return addTurn(event.turn, "Send the mail")
    case "expired":
      return endApproval("expired")
    case "TEXT_MESSAGE_CHUNK":
      return addToken(turns.get(event.turn), event)
    case "RUN_FINISHED":
      return endTurn(turns.get(event.turn), event.status)
  }
}

/**
 * @param {string} id
 * @param {string} question
 */
function addTurn(id, question) {
  const item = document.importNode(document.querySelector("template").content, true)
  item.querySelector(".question").textContent = question

  const approve = item.querySelector("button")
  approve.addEventListener("click", () => press({ button: "approve", draft: id }))

  turns.set(id, { answer: item.querySelector(".answer"), status: item.querySelector(".status"), approve })
  document.querySelector("ol").append(item)
}

/**
 * @param {Turn} turn
 * @param {Record<string, string>} chunk
 */
function addToken(turn, chunk) {
  // After a crash, the next worker begins the answer again.
  if (turn.messageId !== chunk.messageId) {
    turn.messageId = chunk.messageId
    turn.answer.textContent = ""
  }

  turn.answer.append(chunk.delta)
  turn.status.textContent = "answering"
}

/**
 * @param {Turn} turn
 * @param {string} status
 */
function endTurn(turn, status) {
  if (status === "waiting") {
    endApproval("replaced by a newer draft")
    turn.approve.hidden = false
  }

  turn.status.textContent = status
  turn.hasEnded = true
}

/**
 * At most one draft waits for its approval.
 * @param {string} status
 */
function endApproval(status) {
  const draft = [...turns.values()].find((turn) => !turn.approve.hidden)
  if (!draft) return

  draft.approve.hidden = true
  draft.status.textContent = status
}
