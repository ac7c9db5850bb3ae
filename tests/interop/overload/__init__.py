"""The overload test."""
