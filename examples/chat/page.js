// Shows the events of a chat. The page has no other state, so a reload or a second window shows the same.

/**
 * @typedef {object} Turn
 * @property {Element} answer
 * @property {Element} status
 * @property {HTMLFieldSetElement} decision the buttons to approve and to deny
 * @property {string} [messageId] the attempt whose tokens `answer` has
 * @property {boolean} [hasEnded]
 */

const RECONNECT_MS = 1000

/** The address has the name with escapes, such as %20 for a space. */
const chosen = location.hash.slice(1).replace(/(%[\da-f]{2})+/gi, decodeURIComponent)
const chat = chosen || "first"
const stopButton = document.querySelector("#stop")
const list = document.querySelector("ol")
const outage = document.querySelector("#outage")
const refusal = document.querySelector("#refusal")
/** @type {Map<string, Turn>} */
const turns = new Map()

document.querySelector("h1").textContent = `chats/${chat}`

// A browser does not load the page again if only the part after # changes.
addEventListener("hashchange", () => location.reload())

document.querySelector("form").addEventListener("submit", async (event) => {
  event.preventDefault()
  const input = document.querySelector("input")
  if (input.readOnly) return

  // The question stays in its box until it is stored.
  input.readOnly = true
  if (await press({ button: "ask", text: input.value })) input.value = ""
  input.readOnly = false
})
for (const suggestion of document.querySelectorAll("nav button")) {
  suggestion.addEventListener("click", () => press({ button: "ask", text: suggestion.textContent }))
}
stopButton.addEventListener("click", () => press({ button: "stop" }))

const ursulaUrl = await askService()
follow()

/**
 * @param {Record<string, string>} request
 * @returns {Promise<boolean>} whether it has worked
 */
async function press(request) {
  try {
    const response = await fetch("/", { method: "POST", body: JSON.stringify({ chat, ...request }) })
    refusal.textContent = await response.text()
    return response.ok
  } catch {
    askService()
    return false
  }
}

/** Asks the web service for the address of Ursula, and says so while it does not answer. */
async function askService() {
  for (;;) {
    try {
      const response = await fetch("/ursula-url")
      refusal.textContent = ""
      return await response.text()
    } catch {
      refusal.textContent = "The web service does not answer."
      await new Promise((resolve) => setTimeout(resolve, RECONNECT_MS))
    }
  }
}

/** @param {string} position where to continue after a failed request */
function follow(position = "") {
  const stream = `chats/${encodeURIComponent(chat)}`
  const source = new EventSource(`${ursulaUrl}/v1/stream/${stream}?offset=-1&live=sse&missing=wait${position}`)

  source.addEventListener("open", () => {
    outage.textContent = ""
    list.hidden = false
  })

  source.addEventListener("data", (message) => {
    position = `&lastEventId=${message.lastEventId}`
    for (const event of JSON.parse(message.data)) show(event)

    const isIdle = [...turns.values()].every((turn) => turn.hasEnded)
    stopButton.toggleAttribute("disabled", isIdle)
  })

  source.addEventListener("error", (event) => {
    // Only an error that the server sends has data. It ends this reading, as when the chat is deleted.
    if (event instanceof MessageEvent) {
      source.close()
      outage.textContent = JSON.parse(event.data).error.message
      setTimeout(restart, RECONNECT_MS)
      return
    }

    outage.textContent = `Ursula does not answer at ${ursulaUrl}. Reconnecting…`
    if (source.readyState === EventSource.CLOSED) setTimeout(follow, RECONNECT_MS, position)
  })
}

function restart() {
  turns.clear()
  list.replaceChildren()
  stopButton.toggleAttribute("disabled", true)
  follow()
}

/** @param {Record<string, string>} event */
function show(event) {
  switch (event?.type) {
    case "question":
      return addTurn(event.turn, event.content)
    case "approved":
      endApproval("approved")
      return addTurn(event.turn, "Send the mail")
    case "denied":
    case "expired":
      return endApproval(event.type)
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

  const decision = item.querySelector("fieldset")
  for (const button of decision.querySelectorAll("button")) {
    button.addEventListener("click", async () => {
      decision.disabled = true
      decision.disabled = await press({ button: button.value, draft: id })
    })
  }

  turns.set(id, { answer: item.querySelector(".answer"), status: item.querySelector(".status"), decision })
  list.append(item)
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
    turn.decision.hidden = false
  }

  turn.status.textContent = status
  turn.hasEnded = true
}

/**
 * At most one draft waits for its approval.
 * @param {string} status
 */
function endApproval(status) {
  const draft = [...turns.values()].find((turn) => !turn.decision.hidden)
  if (!draft) return

  draft.decision.hidden = true
  draft.status.textContent = status
}
