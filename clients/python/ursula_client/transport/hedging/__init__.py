"""Detects silent connections: requests get a copy, and live readers reconnect. docs/reference/libraries.md has the rules."""
