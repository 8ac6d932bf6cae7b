"""Chooses the proxy for outgoing connections, from an option or from `HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`."""

from __future__ import annotations

import base64
import ipaddress
import os
from dataclasses import dataclass, field
from urllib.parse import unquote, urlsplit


@dataclass(slots=True)
class Proxy:
    host: str
    port: int
    headers: dict[str, str] = field(repr=False)
    """The credentials, if there are any."""


def choose(scheme: str, host: str, port: int, option: str | None) -> Proxy | None:
    """The proxy for a server, or None for a direct connection."""
    if option is not None:
        return parse(option) if option else None
    url = variable(f"{scheme}_proxy")
    if not url or is_loopback(host) or any(excludes(entry, host, port) for entry in variable("no_proxy").replace(",", " ").split()):
        return None
    try:
        return parse(url)
    except ValueError as error:
        advice = 'pass proxy="" to connect without it'
        raise ValueError(f"{scheme.upper()}_PROXY cannot be used, because {error}: {advice}") from None


def variable(name: str) -> str:
    # In a CGI program, any visitor can set HTTP_PROXY with a header.
    is_forged = name == "http_proxy" and "REQUEST_METHOD" in os.environ
    return os.environ.get(name, "" if is_forged else os.environ.get(name.upper(), "")).strip()


def parse(url: str) -> Proxy:
    # The URL stays out of the message, because it may contain a password.
    wrong = ValueError("a proxy looks like http://proxy.example.com:3128 or http://user:password@proxy.example.com:3128")
    try:
        parts = urlsplit(url if "://" in url else f"http://{url}")
        port = parts.port or 80
    except ValueError:
        raise wrong from None
    if parts.scheme != "http" or not parts.hostname:
        raise wrong
    if parts.username is None:
        return Proxy(parts.hostname, port, {})
    credentials = f"{unquote(parts.username)}:{unquote(parts.password or '')}".encode()
    return Proxy(parts.hostname, port, {"proxy-authorization": f"Basic {base64.b64encode(credentials).decode()}"})


def is_loopback(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return f".{host}".rstrip(".").endswith(".localhost")
    return address.is_loopback or address.is_unspecified


def excludes(entry: str, host: str, port: int) -> bool:
    """Whether an entry of `NO_PROXY` names the server: `*`, a domain with those below it, an address or a network."""
    name = entry.lower()
    if name.count(":") == 1 or "]:" in name:
        name, _, only = name.rpartition(":")
        if only != str(port):
            return False
    try:
        return ipaddress.ip_address(host) in ipaddress.ip_network(name.strip("[]"), strict=False)
    except ValueError:
        return name == "*" or f".{host.rstrip('.')}".endswith(f".{name.strip('*.')}")
