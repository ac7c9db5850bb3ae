"""The test of the Helm chart."""
