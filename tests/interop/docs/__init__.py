"""The test of the code blocks."""
