"""A real TiKV: PD's API, readiness, upgrades, configuration and the clients. It does not know how nodes are reached."""
