import { StrictMode, useEffect, useState } from "react"
import { createRoot } from "react-dom/client"

import { Conversation } from "./Conversation.tsx"
import { Sidebar } from "./Sidebar.tsx"
import { SignIn } from "./SignIn.tsx"
import { linkTo, useRoute } from "./route.ts"
import { openSession } from "./session.ts"
import type { Session } from "./session.ts"

function App({ session }: { session: Session }) {
  const { chat, message } = useRoute()
  const [isMenuOpen, setMenuOpen] = useState(false)

  useEffect(() => {
    if (chat === null) location.replace(linkTo(crypto.randomUUID()))
  }, [chat])

  return (
    <div className="app" data-menu={isMenuOpen}>
      <Sidebar session={session} openChat={chat} onChoose={() => setMenuOpen(false)} />
      <div className="backdrop" onClick={() => setMenuOpen(false)} />
      {chat !== null && <Conversation key={chat} session={session} id={chat} target={message} onMenu={() => setMenuOpen(true)} />}
    </div>
  )
}

const session = await openSession()
createRoot(document.getElementById("root")!).render(<StrictMode>{session ? <App session={session} /> : <SignIn />}</StrictMode>)
