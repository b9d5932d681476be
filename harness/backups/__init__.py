"""``--backups``: lets TiKV back up, restore and ingest keys during a run, and records that for its checker."""
