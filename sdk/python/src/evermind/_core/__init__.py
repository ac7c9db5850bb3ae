"""Locks, sessions and events on one event loop. Both public APIs call this package."""
