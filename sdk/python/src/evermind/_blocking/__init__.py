"""The blocking API, which runs the core on a private thread."""
