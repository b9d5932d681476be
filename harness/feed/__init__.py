"""``--change-feed``: follows the change feed of the keys of a run, and records it for its checker."""
