"""Tests of the guide "A run that survives a deploy"."""
