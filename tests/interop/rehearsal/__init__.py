"""The rehearsal of production."""
