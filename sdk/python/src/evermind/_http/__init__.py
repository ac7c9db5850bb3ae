"""Requests: connections, batches, retries, failover and deduplication."""
