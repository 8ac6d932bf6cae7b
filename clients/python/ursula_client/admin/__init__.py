"""Buckets, deletion, erasure, and the settings and descriptions of subscriptions."""
