"""Makes sure that each value of ``--set`` takes effect. TiKV and PD themselves ignore a key that they do not know."""

import difflib
import re
from collections.abc import Collection

from quorumquake.cluster.tikv.settings.types import require_types
from quorumquake.cluster.tikv.settings.values import Table, each_setting, table_of
from quorumquake.cluster.tikv.setup.fitted_settings import fit_settings
from quorumquake.harness.config.server_settings import settings_of_role
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError


def require_possible(settings: Collection[str]) -> None:
    """Raise a UsageError if a value has the wrong type, or does not fit a cluster in Docker."""
    for role in ("tikv", "pd"):
        table = table_of(settings_of_role(settings, role))
        require_types(role, table, f"--set {role}.")
        if changes := fit_settings(role, table).changes:
            raise UsageError(f"--set {role}.{changes[0].key} is not possible, because {changes[0].why}")
    if "storage.api-version" in settings_of_role(settings, "tikv"):
        raise UsageError("the clients must know the API version: give --api-version instead of --set")


def require_known_to_tikv(keys: Collection[str], in_force: Table) -> None:
    """Raise a UsageError if a key is not ``in_force``, the page ``/config`` of a store.

    TiKV's own ``--config-check`` overlooks wrong keys in some tables, such as ``raftstore``.
    """
    known = dict(each_setting(in_force))
    if not known:
        raise EnvironmentFailure("a store does not show its settings, so the harness cannot verify --set")
    for key in keys:
        if key not in known:
            similar = difflib.get_close_matches(key, known, n=1, cutoff=0.8)
            hint = f"did you mean tikv.{similar[0]}?" if similar else "correct it, or omit it"
            raise UsageError(f"--set tikv.{key}: this TiKV has no such setting; {hint}")


def require_known_to_pd(keys: Collection[str], output: str) -> None:
    """Raise a UsageError if the ``output`` of ``pd-server --config-check`` calls one of the keys undefined.

    PD's page ``/config`` would not do, because it omits some keys that are empty.
    """
    found = re.search(r"undefined item: (.*)", output)
    undefined = found[1].strip().split(", ") if found else []
    if wrong := [key for key in keys if key in undefined]:
        raise UsageError(f"--set pd.{wrong[0]}: this PD has no such setting; correct it, or omit it")
