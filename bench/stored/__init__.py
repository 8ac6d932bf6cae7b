"""The parts of bench/history.py."""
