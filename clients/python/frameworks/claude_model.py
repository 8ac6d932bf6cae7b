"""A scripted Messages API on loopback, for the program that the Claude Agent SDK starts. The TypeScript tests use it too.

As a program it prints its URL, and serves until its input ends. The answer lists all prompts of the conversation, which begin with
`say:`, so it shows what a resumed session remembers. `say:delegate` first starts a subagent, and `say:hang` first calls a tool and then
gets no answer.
"""

from __future__ import annotations

import json
import re
import sys
import threading
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

TOOLS = {
    "delegate": ("Agent", {"description": "help", "prompt": "say:inner", "subagent_type": "general-purpose", "run_in_background": False}),
    "hang": ("Glob", {"pattern": "*.txt"}),
}


def next_block(messages: list[dict[str, Any]]) -> dict[str, Any] | None:
    """The content of the answer, or None if there is none."""
    prompts: list[str] = []
    has_result = False
    for content in (message["content"] for message in messages if message["role"] == "user"):
        for block in [{"type": "text", "text": content}] if isinstance(content, str) else content:
            found = re.findall(r"^say:(\w+)", block.get("text", ""), re.MULTILINE)
            prompts += found
            has_result = block["type"] == "tool_result" or (has_result and not found)
    last = prompts[-1] if prompts else ""
    if last in TOOLS and not has_result:
        return {"type": "tool_use", "id": f"toolu_{uuid.uuid4().hex}", "name": TOOLS[last][0], "input": TOOLS[last][1]}
    return None if last == "hang" else {"type": "text", "text": f"heard {' '.join(prompts)}"}


def events_of(block: dict[str, Any], model: str) -> list[dict[str, Any]]:
    is_text = block["type"] == "text"
    usage = {"input_tokens": 1, "output_tokens": 1}
    message = {"id": f"msg_{uuid.uuid4().hex}", "type": "message", "role": "assistant", "model": model, "content": [], "usage": usage}
    if is_text:
        empty, delta = {**block, "text": ""}, {"type": "text_delta", "text": block["text"]}
    else:
        empty, delta = {**block, "input": {}}, {"type": "input_json_delta", "partial_json": json.dumps(block["input"])}
    return [
        {"type": "message_start", "message": message},
        {"type": "content_block_start", "index": 0, "content_block": empty},
        {"type": "content_block_delta", "index": 0, "delta": delta},
        {"type": "content_block_stop", "index": 0},
        {"type": "message_delta", "delta": {"stop_reason": "end_turn" if is_text else "tool_use"}, "usage": usage},
        {"type": "message_stop"},
    ]


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["content-length"])))
        if self.path.partition("?")[0] != "/v1/messages":
            return self.send_error(404)
        if (block := next_block(request["messages"])) is None:
            self.rfile.read(1)  # Returns when the agent has ended.
            return None
        self.send_response(200)
        self.send_header("content-type", "text/event-stream")
        self.end_headers()
        for event in events_of(block, request["model"]):
            self.wfile.write(f"event: {event['type']}\ndata: {json.dumps(event)}\n\n".encode())
        return None

    def log_message(self, format: str, *args: Any) -> None:
        pass


class Model(ThreadingHTTPServer):
    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def close(self) -> None:
        self.shutdown()
        self.server_close()


if __name__ == "__main__":
    print(Model().url, flush=True)
    sys.stdin.read()
