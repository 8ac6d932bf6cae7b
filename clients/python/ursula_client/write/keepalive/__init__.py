"""The idle timer that marks a stream as abandoned when its process has died."""
