"""The abilities with which the nemesis disturbs TiKV itself. ``cluster.hosts`` has those that fit any server."""
