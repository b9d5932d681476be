"""The names of nemeses, and faults that a cluster does not support."""

import pytest

from quorumquake.cluster.api import (
    AIM_AT_CHANGES,
    ASPECTS,
    CUT_CONNECTIONS,
    CUT_OFF_CLIENTS,
    DISTURB_REQUESTS,
    HURRY_COMMITS,
    KEEP_OUTAGES,
    KILL_CLIENT,
    QUEUED_DELAY,
    RELAY_RAFT,
    REPLACE_NODES,
    Capability,
)
from quorumquake.cluster.tikv.clients.library import CLIENT_GO
from quorumquake.cluster.tikv.external import ExternalCluster
from quorumquake.cluster.tikv_in_docker.dry_run import AssumedDockerCluster
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.nemesis.registry import FAULTS, NEMESES, beyond_assumptions, expand, select

OF_CLIENTS = {KILL_CLIENT, CUT_CONNECTIONS, CUT_OFF_CLIENTS, HURRY_COMMITS, DISTURB_REQUESTS}
OF_AIMS = {AIM_AT_CHANGES, QUEUED_DELAY, RELAY_RAFT, KEEP_OUTAGES, REPLACE_NODES}
METHODS = sorted({method for fault in FAULTS.values() for method in fault.needs} - OF_CLIENTS - OF_AIMS)
EVERYTHING = dict.fromkeys([*METHODS, *ASPECTS, *OF_CLIENTS, *OF_AIMS], Capability(available=True))


def without(*methods: str) -> dict[str, Capability]:
    return EVERYTHING | {method: Capability(available=False, reason=f"no {method} here") for method in methods}


def test_all_contains_every_nemesis_that_tikv_promises_to_survive():
    """Later ones must be named, so that old seeds keep their schedules."""
    usual = "partition kill stop pause clock network pd schedule membership client-kill connection-cut"
    assert " ".join(expand(["all"], EVERYTHING)) == usual
    assert expand(["all", *(name for name in NEMESES if name not in usual.split())], EVERYTHING) == tuple(NEMESES)


def test_all_on_an_external_cluster_affects_only_our_clients():
    assert expand(["all"], ExternalCluster("pd://127.0.0.1:2379").capabilities()) == ("client-kill",)


def test_all_is_an_error_if_nothing_is_available():
    nothing = dict.fromkeys(EVERYTHING, Capability(available=False, reason="it is not ours"))
    with pytest.raises(EnvironmentFailure, match="it is not ours"):
        expand(["all"], nothing)
    assert select([], nothing).describe_skipped() == ""


def test_the_order_and_repetition_of_names_do_not_matter():
    assert expand(["pause", "kill", "kill"], {}) == expand(["kill", "pause"], {})


def test_all_skips_unavailable_faults_and_gives_the_reasons():
    capabilities = without("skew", "drift", "pause", "shuffle")
    selection = select(["all"], capabilities)
    assert set(expand(["all"], EVERYTHING)) - set(expand(["all"], capabilities)) == {"clock", "pause"}
    assert selection.skipped == {
        "pause": "no pause here",
        "clock-skew": "no skew here",
        "clock-drift": "no drift here",
        "shuffle": "no shuffle here",
    }
    assert select(expand(["all"], capabilities), capabilities) == selection


def test_only_the_chosen_faults_count_as_skipped():
    reason = "tc says 'Specified qdisc kind is unknown'"
    capabilities = EVERYTHING | dict.fromkeys(["delay", "reorder"], Capability(available=False, reason=reason))
    capabilities["pause"] = Capability(available=False, reason="no freezer")
    selection = select(["all"], capabilities)
    assert selection.aspects == ("loss", "duplicate", "rate")
    assert all(selection.describe_skipped().count(each) == 1 for each in (reason, "no freezer"))
    assert select(["kill"], capabilities).describe_skipped() == ""


def test_network_needs_at_least_one_aspect():
    with pytest.raises(EnvironmentFailure, match="'network' is not available here: no loss here"):
        select(["network"], without(*ASPECTS))


def test_a_nemesis_is_available_if_one_of_its_faults_is():
    selection = select(["clock"], without("drift"))
    assert selection.kinds == ("clock-skew",)
    assert selection.skipped == {"clock-drift": "no drift here"}


def test_a_nemesis_requested_by_name_must_be_available():
    with pytest.raises(EnvironmentFailure, match="'pause' is not available here: no pause here"):
        select(["kill", "pause"], without("pause"))
    with pytest.raises(EnvironmentFailure, match="offers no kill"):
        select(["kill"], {})


def test_every_kind_belongs_to_one_nemesis_and_needs_only_what_a_cluster_can_offer():
    assert sorted(kind for nemesis in NEMESES.values() for kind in nemesis.kinds) == sorted(FAULTS)
    servers = DockerOptions(pd=3, kv=3, tidb=1, pd_image="pd", kv_image="kv", version="v8.5.4", subnet="198.18.0.0/24")
    offered = AssumedDockerCluster(servers, CLIENT_GO, ()).capabilities()
    assert {need for fault in FAULTS.values() for need in fault.needs} <= {*offered, *OF_CLIENTS}


def test_only_steps_of_monotonic_clocks_and_lost_synced_writes_exceed_the_assumptions():
    assert [kind for kind in FAULTS if beyond_assumptions(kind)] == [
        "clock-step",
        "stale-lease",
        "log-damage",
        "manifest-damage",
    ]
    assert not beyond_assumptions("heal-all")
