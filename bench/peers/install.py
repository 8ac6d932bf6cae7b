"""Installs pinned versions of the peers below the target directory, without changing the system."""

import functools
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from servers import LIBRARIES, NATS, PEERS, REDIS, ROOT, TARGET, VERSIONS


def install(package):
    PEERS.mkdir(parents=True, exist_ok=True)
    if package == "redis-server":
        from_conda_forge(package, VERSIONS[package], REDIS)
    elif package == "nats-server":
        from_debian(package, VERSIONS[package], NATS)
    else:
        from_crates(package, VERSIONS[package])


@functools.cache
def backend(language: str) -> list[str | Path]:
    """The command of the agent backend in `node` or `python`, after installing the libraries of the peers and building ours."""
    folder, ours = PEERS / language, ROOT / "clients"
    if language == "node":
        if not (folder / "node_modules").exists():
            run("npm", "install", "--silent", "--prefix", folder, *LIBRARIES[language])
        if not (ours / "typescript/node_modules").exists():
            run("npm", "ci", "--silent", cwd=ours / "typescript")
        run("npm", "run", "--silent", "build:tests", cwd=ours / "typescript")
        return ["node", ours / "typescript/target/bench-tokens.js", "--packages", folder]
    if not folder.exists():
        run(sys.executable, "-m", "venv", folder)
    run(folder / "bin/pip", "install", "--quiet", *LIBRARIES[language])
    return ["env", f"PYTHONPATH={ours / 'python'}", folder / "bin/python", "-B", Path(__file__).with_name("backend.py")]


def from_crates(crate, version):
    known = PEERS / ".crates.toml"
    if not known.exists() or f'"{crate} {version} ' not in known.read_text():
        run("cargo", "install", crate, "--version", version, "--locked", "--root", PEERS, "--target-dir", TARGET / "peers-build")


def from_conda_forge(package: str, version: str, program: Path) -> None:
    if not program.exists():
        channel = ("--override-channels", "--channel", "conda-forge")
        run("micromamba", "create", "--quiet", "--yes", "--prefix", program.parents[1], *channel, f"{package}=={version}")


def from_debian(package: str, version: str, program: Path) -> None:
    """Unpacks the package of Debian 14, whose program needs only the C library and also runs on Debian 12."""
    if not program.exists():
        with tempfile.TemporaryDirectory() as folder:
            apt = apt_for_release("forky", Path(folder), program)
            run(*apt, "update")
            run(*apt, "download", f"{package}={version}-*", cwd=folder)
            program.parents[2].mkdir(parents=True, exist_ok=True)
            run("dpkg-deb", "--extract", *Path(folder).glob("*.deb"), program.parents[2])


def apt_for_release(release: str, folder: Path, program: Path) -> list[str]:
    """An apt-get that reads this release from the system's Debian mirror, and keeps its lists in the folder."""
    query = ["apt-get", "indextargets", "--format", "$(REPO_URI)", "Label: Debian"]
    mirrors = subprocess.check_output(query, text=True).split() if shutil.which("apt-get") else []
    if not mirrors:
        raise SystemExit(f"no Debian mirror is known: run `apt-get update`, or put the program at {program}")
    sources = folder / "sources.list"
    sources.write_text(f"deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {mirrors[0]} {release} main\n")
    (folder / "lists/partial").mkdir(parents=True)
    paths = {"Etc::SourceList": sources, "Etc::SourceParts": "-", "State::Lists": folder / "lists", "Cache": folder}
    return ["apt-get", "-qq", *(f"--option=Dir::{name}={path}" for name, path in paths.items())]


def run(*command, cwd=None):
    try:
        subprocess.run(command, cwd=cwd, check=True)
    except FileNotFoundError:
        raise SystemExit(f"{command[0]} is needed to install a peer: see bench/README.md") from None
