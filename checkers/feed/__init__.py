"""The check of TiKV's change feed. Start reading at ``checker``."""
