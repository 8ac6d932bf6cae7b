"""The scenarios, by topic. The runner imports every module of this package."""
