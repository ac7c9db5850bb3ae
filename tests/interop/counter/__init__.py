"""The fenced counter."""
