"""The processes and clusters that the suites share."""
