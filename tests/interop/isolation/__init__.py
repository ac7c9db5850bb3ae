"""The isolation test: see README.md."""
