"""The modules for agent frameworks, and what they share. Programs import them through the entry modules at the top."""
