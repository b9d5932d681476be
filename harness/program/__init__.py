"""The user's own program. ``feature.py`` decides when its commands run, and ``process.py`` runs one."""
