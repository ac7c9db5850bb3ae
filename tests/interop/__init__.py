"""The tests that run the server with real clients and with other systems."""
