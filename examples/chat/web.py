"""The web service: it serves the page, and presses the buttons. The page reads the chat directly from Ursula."""

import json
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler

import buttons
from app import client
from preflight import FOLDER, URL
from ursula_client import UrsulaError

FILES = {
    "/": ("index.html", "text/html"),
    "/page.js": ("page.js", "text/javascript"),
    "/style.css": ("style.css", "text/css"),
}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if self.path == "/ursula-url":
            self.respond(HTTPStatus.OK, URL)
        elif self.path in FILES:
            name, content_type = FILES[self.path]
            self.respond(HTTPStatus.OK, (FOLDER / name).read_text(encoding="utf-8"), content_type)
        else:
            self.respond(HTTPStatus.NOT_FOUND, "There is no such page.")

    def do_POST(self) -> None:
        try:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            press(json.loads(body))
        except ValueError as error:
            self.respond(HTTPStatus.BAD_REQUEST, str(error))
        except UrsulaError as error:
            is_decided = error.code == "timer_condition_unmet"
            self.respond(HTTPStatus.CONFLICT, "This draft does not wait any more." if is_decided else str(error))
        else:
            self.respond(HTTPStatus.OK, "")

    def respond(self, status: HTTPStatus, text: str, content_type: str = "text/plain") -> None:
        self.send_response(status)
        self.send_header("Content-Type", f"{content_type}; charset=utf-8")
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, format: str, *arguments: object) -> None:
        """Keeps the terminal for the links and the errors of the worker."""


def press(request: object) -> None:
    match request:
        case {"button": "ask", "chat": str(name), "text": str(text)}:
            buttons.ask(client.stream(f"chats/{name}"), text)
        case {"button": "approve", "chat": str(name), "draft": str(draft)}:
            buttons.approve(client.stream(f"chats/{name}"), draft)
        case {"button": "deny", "chat": str(name), "draft": str(draft)}:
            buttons.deny(client.stream(f"chats/{name}"), draft)
        case {"button": "stop", "chat": str(name)}:
            buttons.stop(client.stream(f"chats/{name}"))
        case _:
            raise ValueError("There is no such button.")
