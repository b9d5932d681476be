"""The one watcher of a run. It polls the servers for drills, for the waits of scenarios, and for the report."""
