import { useRef, useState } from "react"
import type { KeyboardEvent, SubmitEvent } from "react"
import type { ChatView } from "ursula-client/ai-sdk"

/** A draft outlasts a reload, and a visit to another chat. */
export function saveDraft(chat: string, text: string): void {
  if (text) sessionStorage.setItem(`draft ${chat}`, text)
  else sessionStorage.removeItem(`draft ${chat}`)
}

export function Composer({ chat }: { chat: ChatView }) {
  const [text, setText] = useState(() => sessionStorage.getItem(`draft ${chat.id}`) ?? "")
  const [image, setImage] = useState<string>()
  const [isSending, setSending] = useState(false)
  const picker = useRef<HTMLInputElement>(null)
  const canSend = (text.trim() !== "" || image !== undefined) && !isSending

  function type(value: string) {
    setText(value)
    saveDraft(chat.id, value)
  }

  function removeImage() {
    if (picker.current) picker.current.value = ""
    setImage(undefined)
  }

  async function send(event: SubmitEvent) {
    event.preventDefault()
    if (!canSend) return

    setSending(true)
    const files = picker.current!.files!
    const isStored = await chat.sendMessage(text.trim() ? { text, files } : { files }).finally(() => setSending(false))
    // A question that was not stored stays in its box.
    if (!isStored) return

    type("")
    removeImage()
  }

  function sendAtEnter(event: KeyboardEvent<HTMLTextAreaElement>) {
    if (event.key !== "Enter" || event.shiftKey || event.nativeEvent.isComposing) return
    event.preventDefault()
    event.currentTarget.form!.requestSubmit()
  }

  const isAnswering = chat.status === "submitted" || chat.status === "streaming"
  return (
    <form className="composer" onSubmit={send}>
      <textarea aria-label="Question" placeholder="Ask anything" rows={1} autoFocus value={text} readOnly={isSending}
        onChange={(event) => type(event.target.value)} onKeyDown={sendAtEnter} />
      <input type="file" accept="image/*" hidden ref={picker} onChange={(event) => setImage(event.target.files?.[0]?.name)} />
      {image === undefined
        ? <button type="button" onClick={() => picker.current!.click()}>Add an image</button>
        : <button type="button" className="attached" aria-label={`Remove ${image}`} onClick={removeImage}>{image} ✕</button>}
      {isAnswering && !canSend
        ? <button key="stop" type="button" className="primary" onClick={chat.stop}>Stop</button>
        : <button key="send" className="primary" disabled={!canSend}>Send</button>}
    </form>
  )
}
