"""TiKV in Docker. Only this package knows both ``tikv`` and ``hosts.docker``."""
