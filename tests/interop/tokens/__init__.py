"""The tests with real token issuers."""
