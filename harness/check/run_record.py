"""Collects what the proofs of the shipped findings need of a run."""

from typing import Final

import msgspec

from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.record import convert_or
from quorumquake.harness.feature import CheckCase
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.spec import read_description

_LIBRARIES: Final = frozendict({"client-go": "client-go", "client-rust": "client-rust", "tikv-client": "client-rust"})


class _Store(msgspec.Struct):
    version: str = ""


class _Described(msgspec.Struct):
    """The facts in the description of a cluster. One in Docker has its stores by name, and others have a list."""

    pd_version: str = ""
    stores: dict[str, str] | list[_Store] = []
    client: str = ""
    tidb: dict[str, str] = {}
    nodes: dict[str, str] = {}
    advertised: dict[str, str] = {}
    settings: dict[str, list[str]] = {}


def record_of(spec: RunSpec, case: CheckCase, results: Results) -> RunRecord:
    """Return the record of the run that is being checked, whose ``results`` so far have its broken rules."""
    described = convert_or(case.folder and read_description(case.folder), _Described, _Described())
    return RunRecord(
        case.history,
        _tested_versions(spec, described),
        spec.commit,
        has_other_library=spec.library is not None,
        folder=case.folder,
        addresses={
            node: (address, described.advertised.get(node, address)) for node, address in described.nodes.items()
        },
        settings=described.settings.get("tikv", ()),
        broken_rules=results.rules.broken if results.rules else (),
    )


def _tested_versions(spec: RunSpec, described: _Described) -> dict[str, list[str]]:
    """Return the versions of each real component of a run. An empty text stands for an unknown version."""
    if spec.server.startswith("PostgreSQL") and spec.isolation == "serializable":
        return {"PostgreSQL": [spec.server.partition(" ")[2]]}
    if not spec.uses_library:
        return {}
    stores = described.stores
    of_stores = list(stores.values()) if isinstance(stores, dict) else [each.version for each in stores]
    upgraded = spec.releases[1:]
    versions = {"TiKV": [*(of_stores or [""]), *upgraded], "PD": [described.pd_version, *upgraded]}
    if described.tidb:
        versions["TiDB"] = [*described.tidb.values(), *upgraded]
    if library := spec.library:
        if component := _LIBRARIES.get(library.name.removeprefix("surrealdb-")):
            versions[component] = ["" if library.commit else library.version]
    elif spec.client == "client-go" and not spec.through_tidb:
        versions["client-go"] = [described.client.partition(" ")[2]]
    return versions
