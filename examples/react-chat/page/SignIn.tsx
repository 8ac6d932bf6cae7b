import { useState } from "react"
import type { SubmitEvent } from "react"

import { call } from "./session.ts"

export function SignIn() {
  const [error, setError] = useState<Error>()

  function signIn(event: SubmitEvent<HTMLFormElement>) {
    event.preventDefault()
    call("POST", "session", Object.fromEntries(new FormData(event.currentTarget))).then(() => location.reload(), setError)
  }

  return (
    <form className="sign-in" onSubmit={signIn}>
      <h1>Sign in</h1>
      <p className="muted">A new name gets an account.</p>
      <label>
        Name <input name="name" autoComplete="username" autoCapitalize="none" required autoFocus />
      </label>
      <label>
        Password <input name="password" type="password" autoComplete="current-password" required />
      </label>
      {error && <p role="alert">{error.message}</p>}
      <button className="primary">Continue</button>
    </form>
  )
}
