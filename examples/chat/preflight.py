"""Finds the client of Ursula, and checks that a server answers."""

import importlib.util
import os
import platform
import sys
from pathlib import Path

PYTHON_MIN = (3, 10)
URL = os.environ.get("URSULA_URL", "").rstrip("/") or "http://127.0.0.1:4437"
FOLDER = Path(__file__).resolve().parent
CLIENT_OF_CHECKOUT = FOLDER.parent.parent / "clients/python"

NO_CLIENT = '''The client of Ursula is not installed. Install it from a checkout, which you name by its absolute path:
  pip install "git+file://CHECKOUT#subdirectory=clients/python"'''
NO_SERVER = f"""No Ursula server answers at {URL}.
Start one with `ursula dev`, or with `cargo run` in a checkout. URSULA_URL names another server."""


def check() -> None:
    """Exits with advice if the example cannot run."""
    if sys.version_info < PYTHON_MIN:
        sys.exit(f"The example needs Python 3.10 or newer, and this is {platform.python_version()}.")

    if (CLIENT_OF_CHECKOUT / "ursula_client").is_dir():
        # For this process, and for those that it starts.
        sys.path.insert(0, str(CLIENT_OF_CHECKOUT))
        os.environ["PYTHONPATH"] = os.pathsep.join(sys.path)

    if importlib.util.find_spec("ursula_client") is None:
        sys.exit(NO_CLIENT)

    if not server_answers():
        sys.exit(NO_SERVER)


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
