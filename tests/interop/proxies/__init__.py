"""Long waits behind real proxies."""
