from tests.cluster.assumed_clocks import assumed_clocks  # noqa: F401
