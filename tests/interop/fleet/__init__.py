"""A fleet of separate clients, each of which holds one lock."""
