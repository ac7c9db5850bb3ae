"""The benchmark of features. docs/internals/benchmarks.md has the method."""
