"""Starts a worker and the web service."""

import os
import sys
from contextlib import suppress
from http.server import ThreadingHTTPServer

import background
import preflight


def main() -> None:
    preflight.check()
    # This module needs the client, which the check has found.
    from web import Handler

    port = int(os.environ.get("PORT") or 8003)
    try:
        server = ThreadingHTTPServer(("127.0.0.1", port), Handler)
    except OSError as error:
        sys.exit(f"Cannot serve the page: {error}. PORT names another port.")

    with server, background.worker():
        print(f"Page:    http://127.0.0.1:{server.server_port}/#first")
        print("Console:", preflight.console_url("chats/first"))
        print("Ctrl-C ends the example.", flush=True)
        server.serve_forever()


with suppress(KeyboardInterrupt):
    main()
