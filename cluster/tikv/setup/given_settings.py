"""Makes sure that each value of ``--set`` takes effect. The servers themselves ignore a key that they do not know."""

import difflib
import re
from collections.abc import Collection
from typing import Final

from quorumquake.cluster.tikv.settings.types import require_types
from quorumquake.cluster.tikv.settings.values import Table, each_setting, table_of
from quorumquake.cluster.tikv.setup.fitted_settings import OUTSIDE, fit_settings, has_address
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.config.server_settings import GC_VARIABLE, GLOBAL, settings_of_role
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError

# The global variables of TiDB that a user cannot set, by a pattern of their names.
_REFUSED_VARIABLES: Final = frozendict({
    GC_VARIABLE: "only the harness may collect garbage: it decides which old snapshots must stay readable",
    "init_connect": "no SQL but that of the workload may run in its sessions",
    "require_secure_transport": "a cluster in Docker runs without TLS",
    "authentication_ldap_.*|tidb_cloud_storage_uri|tidb_enable_telemetry": OUTSIDE,
})


def require_possible(settings: Collection[str]) -> None:
    """Raise a UsageError if a value has the wrong type, or does not fit a cluster in Docker."""
    for role in ROLES:
        table = table_of(settings_of_role(settings, role))
        require_types(role, table, f"--set {role}.")
        if changes := fit_settings(role, table).changes:
            raise UsageError(f"--set {role}.{changes[0].key} is not possible, because {changes[0].why}")
    if "storage.api-version" in settings_of_role(settings, "tikv"):
        raise UsageError("the clients must know the API version: give --api-version instead of --set")
    for name, value in settings_of_role(settings, GLOBAL).items():
        reasons = [why for pattern, why in _REFUSED_VARIABLES.items() if re.fullmatch(pattern, name)]
        if reasons or has_address(value):
            raise UsageError(f"--set {GLOBAL}.{name} is not possible, because {(reasons or [OUTSIDE])[0]}")
        if isinstance(value, list):
            raise UsageError(f"--set {GLOBAL}.{name} takes one value, not a list: omit the brackets")


def require_in_force(role: str, keys: Collection[str], in_force: Table) -> None:
    """Raise a UsageError if a key is not ``in_force``, the page ``/config`` of a store or a TiDB.

    TiKV's own ``--config-check`` overlooks wrong keys in some tables, such as ``raftstore``.
    """
    known, server = dict(each_setting(in_force)), ROLES[role].title
    if not known:
        raise EnvironmentFailure(f"{server} does not show its settings, so the harness cannot verify --set")
    for key in keys:
        if key not in known:
            similar = difflib.get_close_matches(key, known, n=1, cutoff=0.8)
            hint = f"did you mean {role}.{similar[0]}?" if similar else "correct it, or omit it"
            raise UsageError(f"--set {role}.{key}: this {server} has no such setting; {hint}")


def require_known_to_pd(keys: Collection[str], output: str) -> None:
    """Raise a UsageError if the ``output`` of ``pd-server --config-check`` calls one of the keys undefined.

    PD's page ``/config`` would not do, because it omits some keys that are empty.
    """
    found = re.search(r"undefined item: (.*)", output)
    undefined = found[1].strip().split(", ") if found else []
    if wrong := [key for key in keys if key in undefined]:
        raise UsageError(f"--set pd.{wrong[0]}: this PD has no such setting; correct it, or omit it")
