"""The tests of the Redis listener."""
