"""Reports the election timers that prolong the failures of a drill."""

from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.options import RunOptions
from quorumquake.harness.drill.failures import chosen_rows
from quorumquake.harness.records.stalls.bound import Timers
lazy from quorumquake.cluster.tikv.setup.cluster import ClusterSetup
lazy from quorumquake.cluster.tikv.setup.store import RunNeeds


def notes_on_timers(options: RunOptions) -> list[str]:
    """Return a sentence if the election timers of new servers prolong the failures."""
    given_s = RowOptions.read(options).failure_time_s
    if options.docker is None or given_s or not any(row.scaled for row in chosen_rows(options)):
        return []
    timers, usual = ClusterSetup(options.docker, RunNeeds()).failover_timers(), Timers()
    elections = {"TiKV": (timers.election_ms, usual.election_ms), "PD": (timers.pd_election_ms, usual.pd_election_ms)}
    return [
        f"failures last longer than usual, because your settings let an election in {server} take {own_ms / 1000:g} s "
        f"instead of {usual_ms / 1000:g} s; --failure-time sets their length"
        for server, (own_ms, usual_ms) in elections.items()
        if own_ms > usual_ms
    ]
