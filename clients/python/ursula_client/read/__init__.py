"""Events, readers of one and of many streams, filters, lists, searches, snapshots and states."""
