"""What a disaster needs of the options and of the servers, and how long it takes."""

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.cluster.api.backups import FLUSH_MS
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.command_options import OF_DISASTERS
from quorumquake.harness.config.options import RUN, RUNNING_CODE, RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import listed
from quorumquake.harness.feature import ServerNeeds
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.records.drill.disasters import DISASTERS, Disaster, PreludeStep, disaster_among
from quorumquake.workloads.payments import Payments

LINK_DOWN_S: Final = 6.0
HEARTBEAT: Final = "raftstore.pd-store-heartbeat-tick-interval"
FLUSH: Final = "log-backup.max-flush-interval"
_SHORT: Final = frozendict({
    HEARTBEAT: "2s",
    "raftstore.pd-heartbeat-tick-interval": "5s",
    "resolved-ts.advance-ts-interval": "1s",
    FLUSH: f"{FLUSH_MS}ms",
})
_AHEAD: Final = ("ahead:10s",)  # the usual prelude of a first site's loss
# These options restart, move or watch servers that a disaster destroys.
_RULED_OUT: Final = ("backups", "change-feed", "probes", "record-messages", "keyspace", *RUNNING_CODE)
_ACCOUNTS_OF_REGION: Final = 4  # two for the payments before the disaster, and two for those after it


def given_options(spec: RunOptions) -> list[str]:
    """Return the options of disasters that a run has."""
    return [f"--{name}" for name, option in OF_DISASTERS.items() if getattr(spec, option.field) != option.off]


def server_needs(options: RunOptions) -> ServerNeeds:
    """Return the settings and the parts that the disaster of a run needs."""
    own = RowOptions.read(options)
    disaster = disaster_among(own.drill)
    settings: dict[str, Mapping[str, Any]] = {"--short-timers asks for them": _SHORT} if own.short_timers else {}
    has_backups = disaster is not None and disaster.hits == "all"
    if has_backups:
        settings["the restore needs a log backup"] = {"log-backup.enable": True}
    functions = {why: lambda _, values=values: dict(values) for why, values in settings.items()}
    return ServerNeeds(functions, (Setup.BACKUP_FOLDER,) if has_backups else ())


def prelude_of(spec: RunOptions, disaster: Disaster) -> list[PreludeStep]:
    """Return the steps before a disaster."""
    usual = _AHEAD if disaster.hits == "first site" else ()
    given = RowOptions.read(spec).prelude
    return [PreludeStep.read(text) for text in (usual if given is None else given)]


def refuse(spec: RunSpec, workload: Payments) -> None:
    """Raise a UsageError if the run has options of disasters that do not fit its failures or its cluster."""
    names = RowOptions.read(spec).drill or ()
    disaster = disaster_among(names)
    if disaster is None:
        if given := given_options(spec):
            raise UsageError(f"{given[0]} is for a disaster: add one to --only, such as {next(iter(DISASTERS))}")
        return
    name = next(failure for failure in names if failure in DISASTERS)
    if len(names) > 1 or spec.releases[1:]:
        raise UsageError(f"{name} needs a run of its own, without an upgrade: use `quorumquake drill --only`")
    if spec.docker is None:
        raise UsageError(f"{name} destroys its cluster, so it needs --cluster docker, which creates one for each run")
    if others := [f"--{option}" for option in _RULED_OUT if option in RUN and getattr(spec, RUN[option].field)]:
        raise UsageError(f"{name} does not go together with {listed(others)}")
    if spec.through_tidb:
        raise UsageError(f"{name} recovers only the stores, and not TiDB's own tables: omit --tidb")
    if spec.client != "client-go" or spec.docker.api_v2:
        raise UsageError(f"{name} needs --client client-go, and API version 1")
    if workload.options["accounts"] < _ACCOUNTS_OF_REGION * workload.options["regions"]:
        raise UsageError(f"{name} needs {_ACCOUNTS_OF_REGION} accounts in each region")
    _refuse_misfits(spec, name, disaster)


def _refuse_misfits(spec: RunSpec, name: str, disaster: Disaster) -> None:
    assert spec.docker is not None
    if idle := [option for option in given_options(spec) if option.removeprefix("--") not in disaster.options]:
        raise UsageError(f"{idle[0]} has no effect on {name}")
    if disaster.hits == "all" and spec.preload:
        raise UsageError(f"{name} restores only the accounts, so its time would mislead with --preload")
    if disaster.hits == "majority" and spec.docker.kv < 3:
        raise UsageError(f"{name} needs at least 3 stores")
    for step in prelude_of(spec, disaster):
        if step.state and not disaster.needs_sites:
            raise UsageError(f"--prelude waits for {step.state}, but {name} has no DR Auto-Sync")
        if step.action == "ahead" and disaster.hits != "first site":
            raise UsageError(f"the step ahead of --prelude is for the loss of the first site, not for {name}")
