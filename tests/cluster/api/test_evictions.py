"""A run does not silently leave a store of the user's cluster without leaders."""

from unittest.mock import AsyncMock

import pytest

from quorumquake.cluster.api.drill import SeenStores
from quorumquake.cluster.api.evictions import Evictions
from tests.cluster.virtual_time import in_virtual_time


@pytest.mark.parametrize(("before", "is_error"), [((), True), (("kv1",), False)])
def test_a_store_that_stays_evicted_is_an_error_unless_it_was_so_before(before, is_error):
    lookout = AsyncMock()
    evictions = Evictions(lookout, is_ours=False, say=print)
    lookout.stores.return_value = SeenStores({"kv1": "Up"}, evicted=before)
    in_virtual_time(evictions.begin())
    lookout.stores.return_value = SeenStores({"kv1": "Up"}, evicted=("kv1",))
    assert ("kv1" in in_virtual_time(evictions.end())) == is_error
