"""The checker of ``--backups``, which reads ``backups.jsonl``."""
