"""Scenarios for the workers of all client libraries: see README.md."""
