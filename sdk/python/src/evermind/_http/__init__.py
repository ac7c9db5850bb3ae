"""Requests without I/O: lanes, batches, retries, failover and deduplication."""
