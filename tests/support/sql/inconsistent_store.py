"""A store for client processes, which import little."""

from quorumquake.cluster.sql.connection import SqlError
from quorumquake.cluster.sql.dialects import Tidb


class HealedByRetry:
    """A client whose first commit meets inconsistent data."""

    def __init__(self, *_):
        self._written = {}

    async def current_timestamp(self):
        return 1

    async def begin(self, *_):
        return self

    snapshot = begin

    async def batch_get(self, _keys):
        return self._written

    async def put(self, key, value):
        self._written[key] = value

    async def commit(self):
        raise Tidb().explain(SqlError("assertion failed", 8141), may_commit=True)

    async def close(self):
        pass


def opener(_settings):
    return HealedByRetry
