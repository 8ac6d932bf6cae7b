import sys
from uuid import uuid4

from app import client
from buttons import approve, start, stop

name = sys.argv[1] if len(sys.argv) > 1 else f"runs/{uuid4()}"
run = client.stream(name)
start(run, "Write to Ada")
for event in run.follow():
    print(*(value for key, value in event.data.items() if key not in ("messageId", "event")))
    if event.data.get("type") == "asked":
        answer = input("Press Enter to approve the mail, or type no.\n")
        button = approve if answer.strip().lower() in ("", "y", "yes") else stop
        button(run)
