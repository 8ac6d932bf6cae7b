"""Stands in for what moto does not run: the programs of instances, with the settings from their boot scripts, and the ALB.
Needs the network namespace of `run`, in which all addresses of the module are loopback addresses."""

import http.client
import os
import re
import shlex
import ssl
import subprocess
import threading
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

SECRETS = "/etc/ursula/secrets"
GATEWAY_ADDRESS = "10.20.128.200"
# Longer than anything takes on a busy machine.
PATIENCE_SECONDS = 180


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"gave up waiting for {what}"
        time.sleep(0.2)


def readiness(address: str, port: int) -> tuple[int, str]:
    """The status and the text of `/ready`. The status is 0 while nothing listens."""
    connection = http.client.HTTPConnection(address, port, timeout=PATIENCE_SECONDS)
    try:
        connection.request("GET", "/ready")
        response = connection.getresponse()
        return response.status, response.read().decode()
    except ConnectionError:
        return 0, ""
    finally:
        connection.close()


class Machines:
    """The running programs, by the address of their instance. They share one folder of secrets."""

    def __init__(self, folder: Path, log: Path) -> None:
        self._folder = folder
        self._secrets = folder / "secrets"
        self._log = log
        self._processes: dict[str, subprocess.Popen[bytes]] = {}
        self._boots = 0
        self._tool_settings: dict[str, str] = {}

        self._secrets.mkdir()
        self.ursula(f"sudo ursula certificate cluster --out {SECRETS}")
        self.ursula(f"sudo ursula certificate server gateway --out {SECRETS}")
        self.ursula(f"sudo ursula token key {SECRETS}/tokens")
        (self._secrets / "operations-token").write_text("a-secret-for-the-operations-listeners")

    def boot_node(self, address: str, script: str) -> None:
        """Starts a storage node with an empty disk."""
        tool, unit = script.split("[Service]")
        self._tool_settings = self._settings_in(tool)
        self._boots += 1

        (environment,) = re.findall(r"<<'SETTINGS'\n(.*?)\nSETTINGS\n", script, re.DOTALL)
        settings = {
            **dict(line.split("=", 1) for line in environment.splitlines()),
            **self._settings_in(unit),
            "URSULA_NODE_DATA_DIR": str(self._folder / f"disk-{self._boots}"),
            "URSULA_NODE_LISTEN": f"{address}:4438",
            "URSULA_NODE_OPERATIONS_LISTEN": f"{address}:4439",
            "URSULA_NODE_STORE_ENDPOINT": os.environ["AWS_ENDPOINT_URL"],
            "URSULA_NODE_STORE_PATH_STYLE": "true",
        }
        self._start(address, ["ursula-storage-node"], settings)

    def boot_gateway(self, script: str) -> None:
        (configuration,) = re.findall(r"<<'TOML'\n(.*?)\nTOML\n", script, re.DOTALL)
        file = self._folder / "gateway.toml"
        file.write_text(self._with_own_secrets(configuration).replace("0.0.0.0", GATEWAY_ADDRESS))

        self._start(GATEWAY_ADDRESS, ["ursula-gateway", "--config", str(file)], {})

    def ursula(self, command: str) -> str:
        """Runs a command of the guide as a storage node does, and returns its output."""
        arguments = shlex.split(self._with_own_secrets(command).removeprefix("sudo "))
        environment = {**os.environ, **self._tool_settings}
        result = subprocess.run(arguments, env=environment, capture_output=True, text=True, timeout=PATIENCE_SECONDS)

        assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"
        return result.stdout.strip()

    def terminate(self, address: str) -> None:
        process = self._processes.pop(address)
        process.kill()
        process.wait()

    def close(self) -> None:
        for address in list(self._processes):
            self.terminate(address)

    def _start(self, address: str, command: list[str], settings: dict[str, str]) -> None:
        with self._log.open("a") as log:
            self._processes[address] = subprocess.Popen(command, env={**os.environ, **settings}, stdout=log, stderr=log)

    def _settings_in(self, script: str) -> dict[str, str]:
        """The variables that a script passes to a container."""
        assignments = re.findall(r"--env (\S+)", self._with_own_secrets(script))
        return dict(shlex.split(assignment)[0].split("=", 1) for assignment in assignments)

    def _with_own_secrets(self, text: str) -> str:
        return text.replace(SECRETS, str(self._secrets))


class Relay(BaseHTTPRequestHandler):
    """Passes a request to the gateway. Like the ALB, it accepts any certificate there."""

    def relay(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", "0")))

        gateway = http.client.HTTPSConnection(GATEWAY_ADDRESS, 4437, context=ssl._create_unverified_context())
        gateway.request(self.command, self.path, body, dict(self.headers))
        response = gateway.getresponse()
        content = response.read()
        gateway.close()

        self.send_response_only(response.status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = relay


def start_load_balancer(name: str, certificate: Path) -> ThreadingHTTPServer:
    """Serves HTTPS under a name. `certificate` is a file with a certificate and its key."""
    with (Path.home() / "hosts").open("a") as hosts:
        hosts.write(f"127.0.0.1 {name}\n")

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    server = ThreadingHTTPServer(("127.0.0.1", 443), Relay)
    server.socket = context.wrap_socket(server.socket, server_side=True)

    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server
