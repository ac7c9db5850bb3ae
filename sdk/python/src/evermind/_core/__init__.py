"""Locks, sessions and events, without I/O. Both public APIs call this package."""
