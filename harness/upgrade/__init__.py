"""``--upgrade-to``: a rolling upgrade during the main phase."""
