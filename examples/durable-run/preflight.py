"""Finds the client of Ursula and what it needs, and checks that a server answers."""

import importlib.metadata
import importlib.util
import os
import platform
import subprocess
import sys
import tempfile
from contextlib import suppress
from pathlib import Path

PYTHON_MIN = (3, 10)
URL = os.environ.get("URSULA_URL", "").rstrip("/") or "http://127.0.0.1:4437"
FOLDER = Path(__file__).resolve().parent
CLIENT_OF_CHECKOUT = FOLDER.parent.parent / "clients/python"
PACKAGES = FOLDER.parent.parent / "target/example-packages" / f"{sys.implementation.cache_tag}-{platform.machine()}"
AIOHTTP = "aiohttp>=3.14,<3.15"

NO_CLIENT = '''The client of Ursula is not installed. Install it from a checkout, which you name by its absolute path:
  pip install "git+file://CHECKOUT#subdirectory=clients/python"'''
NO_AIOHTTP = f"""pip could not download aiohttp, which the client of Ursula needs. Install it in a virtual environment:
  pip install '{AIOHTTP}'"""
NO_SERVER = f"""No Ursula server answers at {URL}.
Start one with `ursula dev`, or with `cargo run` in a checkout. URSULA_URL names another server."""


def check() -> None:
    """Exits with advice if the example cannot run."""
    if sys.version_info < PYTHON_MIN:
        sys.exit(f"The example needs Python 3.10 or newer, and this is {platform.python_version()}.")

    if (CLIENT_OF_CHECKOUT / "ursula_client").is_dir():
        sys.path.insert(0, str(CLIENT_OF_CHECKOUT))
        if not has_aiohttp():
            download_aiohttp()
            sys.path.insert(1, str(PACKAGES))

        # For the processes that this one starts.
        os.environ["PYTHONPATH"] = os.pathsep.join(sys.path)

    if importlib.util.find_spec("ursula_client") is None:
        sys.exit(NO_CLIENT)

    if not server_answers():
        sys.exit(NO_SERVER)


def has_aiohttp() -> bool:
    return importlib.util.find_spec("aiohttp") is not None and importlib.metadata.version("aiohttp").startswith("3.14.")


def download_aiohttp() -> None:
    """Fills a folder of the checkout once, and leaves the packages of the system alone."""
    if PACKAGES.is_dir():
        return

    PACKAGES.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=PACKAGES.parent) as folder:
        command = [sys.executable, "-m", "pip", "install", "--target", f"{folder}/packages", AIOHTTP]
        pip = subprocess.run(command, capture_output=True, text=True)
        if pip.returncode:
            sys.exit(pip.stderr + NO_AIOHTTP)

        # Another example may have been faster.
        with suppress(OSError):
            os.rename(f"{folder}/packages", PACKAGES)


def server_answers() -> bool:
    from ursula_client import Ursula, UrsulaError

    try:
        with Ursula(URL, retry_seconds=1, timeout=10) as client:
            client.bucket_settings()
    except (UrsulaError, ValueError) as error:
        print(error, file=sys.stderr)
        return False

    return True


def console_url(stream: str) -> str:
    return f"{URL}/console/#/default/stream/{stream}"
