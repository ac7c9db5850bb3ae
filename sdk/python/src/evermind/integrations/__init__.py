"""Adapters for other software: `tasks` for Celery and cron, and `tooz` for OpenStack."""
