"""The cost of access tokens over plain HTTP, and of TLS in the gateway and in nginx in front of the same gateway. Each round measures
all of them and an open server, each with a new process. Prints the figures, and the medians of the ratios within a round.

usage: just measure access [ROUNDS [SECONDS]]
"""

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from server import URSULA, appends, free_port, serve_alone, ursula, wait_for

NGINX = shutil.which("nginx") or shutil.which("/usr/sbin/nginx") or sys.exit("nginx is missing: install it, such as nginx-light")
CONFIGURATION = """
daemon off;
worker_processes auto;
pid pid;
events {{ worker_connections 4096; }}
http {{
  access_log off;
  client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
  upstream gateway {{ server {gateway}; keepalive 256; keepalive_requests 1000000000; }}
  server {{
    listen {address} ssl;
    ssl_certificate server.pem;
    ssl_certificate_key server.key;
    ssl_protocols TLSv1.2 TLSv1.3;
    keepalive_requests 1000000000;
    location / {{
      proxy_pass http://gateway;
      proxy_http_version 1.1;
      proxy_set_header Connection "";
      proxy_set_header Host $http_host;
      # Live reads need this.
      proxy_buffering off;
    }}
  }}
}}
"""


@contextlib.contextmanager
def nginx(work: str, gateway: str) -> Iterator[tuple[str, list[str]]]:
    """Yields its address, and the ids of its processes."""
    address = f"127.0.0.1:{free_port()}"
    Path(work, "nginx.conf").write_text(CONFIGURATION.format(gateway=gateway, address=address))
    with subprocess.Popen([NGINX, "-p", work, "-c", "nginx.conf", "-e", "stderr"]) as child:
        try:
            workers = lambda: Path(f"/proc/{child.pid}/task/{child.pid}/children").read_text().split()
            wait_for("nginx", lambda: len(workers()) == os.cpu_count())
            yield address, [str(child.pid), *workers()]
        finally:
            child.terminate()


def measure(kind: str, work: str, token: str) -> tuple[float, float]:
    """Appends per second, and the CPU time of the servers per append in µs."""
    tls = ["--tls-certificate", f"{work}/server.pem", "--tls-key", f"{work}/server.key"]
    flags = {"token": ["--token-keys", f"{work}/backend.json"], "gateway": tls}.get(kind, [])
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(serve_alone(URSULA, *flags))
        address, pids = stack.enter_context(nginx(work, server.gateway)) if kind == "nginx" else (server.gateway, [])
        load = ["--ca", f"{work}/ca.pem", "--server-pid", ",".join([str(server.pid), *pids]), "--warmup", "1s"]
        load += ["--duration", f"{seconds}s", *(["--token", token] if kind == "token" else [])]
        figures = appends(f"{'https' if kind in ('gateway', 'nginx') else 'http'}://{address}", *load)
    if figures["errors"]:
        sys.exit(f"{kind}: {figures['errors']}")
    print(f"{kind:<8} {figures['appends_per_s']:8.0f} appends/s, {figures['server_cpu_us_per_append']:6.1f} µs each", flush=True)
    return figures["appends_per_s"], figures["server_cpu_us_per_append"]


count, seconds = map(int, sys.argv[1:3] + ["3", "10"][len(sys.argv) - 1 :])
with tempfile.TemporaryDirectory() as folder:
    ursula("certificate", "server", "127.0.0.1", "--out", folder)
    ursula("token", "key", f"{folder}/backend")
    issued = ursula("token", "create", "--key", f"{folder}/backend.pem", "--allow", "create,append,read,delete").strip()
    rounds = [{kind: measure(kind, folder, issued) for kind in ("open", "token", "gateway", "nginx")} for _ in range(count)]
for one, other in [("token", "open"), ("gateway", "open"), ("nginx", "open"), ("gateway", "nginx")]:
    rate, cpu = (median(figures[one][column] / figures[other][column] for figures in rounds) for column in (0, 1))
    print(f"{one} / {other}: {rate:.2f} times the appends, {cpu:.2f} times the CPU time per append")
