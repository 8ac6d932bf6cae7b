"""Programs that are copied beside those of the guide, and run there."""
