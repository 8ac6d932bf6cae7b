"""Appends numbers until the file `finish` exists, or only one unless it is `busy`. Prints their count."""

import sys
import time
from pathlib import Path

from app import client

kind = sys.argv[1]
with client.stream(kind, attributes={"status": "running"}).writer(abandon_after=30) as writer:
    count = 0
    while not Path("finish").exists():
        if count == 0 or kind == "busy":
            writer.append(count)
            count += 1
        time.sleep(0.1)
    writer.finish()
print(count)
