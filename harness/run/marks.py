"""Tells a user's cluster which keys a run uses, so that ``quorumquake keys`` leaves them alone until its end."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import replace

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.run_marks import marked
from quorumquake.harness.config.options import RunSpec


def marking_keys(
    spec: RunSpec, cluster: Cluster, prefix: bytes, warn: Callable[[str], object], *, raw: bool = False
) -> AbstractAsyncContextManager[None]:
    """Return the context in which a run may write below ``prefix``. ``raw`` says that it writes raw keys anyway."""
    if not (prefix and spec.uses_library and cluster.pd_addresses) or spec.cluster_choice.owned or spec.through_tidb:
        return nullcontext()
    access = replace(Access.of(spec), names=facilities_of(cluster).names, raw=raw or spec.uses_raw)
    return marked(prefix, spec.client, cluster.pd_addresses, access, warn)
