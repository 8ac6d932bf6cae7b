"""Detects silent connections: requests get a copy, and live readers reconnect. clients/testing has the rules."""
