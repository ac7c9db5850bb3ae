"""Interruptions between holders and their cluster."""
