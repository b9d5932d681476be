"""A seed of ``explore --cluster docker`` keeps its rounds and their runs, unless a change means to draw others."""

import hashlib
import random
from collections import deque

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.harness.campaigns.tally import read_tally
from quorumquake.harness.core.broken_rule import BROKEN_RULE
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.explore.rounds.corpus import Corpus
from quorumquake.harness.explore.rounds.left_out import leave_out_triggers
from quorumquake.harness.explore.rounds.one_round import RoundResult, run_round
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.tally import Round, RoundsTally
from quorumquake.harness.fuzz.trial import ProgramTrial
from quorumquake.harness.run.clusters import settings_of, without_engine
from quorumquake.harness.run.servers import with_topology_read
from tests.support.released_rounds import NEMESES, OUTAGES, only_released_sorts, released_fields
from tests.support.scripted_worker import Scripted

MACHINE = Scripted(None)
RULES = ("one-vote", "one-lock", "read-index", "safe-ts")
STARVED = Finding("unknown", "coverage", "coverage: 99 successful operations in the main phase, at least 180 required")
TOPOLOGY = """
pd_servers: [{host: 10.0.1.1}, {host: 10.0.1.2}, {host: 10.0.1.3}]
tikv_servers:
  - {host: 10.0.2.1, config: {server.labels: {zone: a}}}
  - {host: 10.0.2.2, config: {server.labels: {zone: b}}}
  - {host: 10.0.2.3, config: {server.labels: {zone: c}}}
  - {host: 10.0.2.4, config: {server.labels: {zone: c}}}
server_configs: {pd: {replication.location-labels: [zone]}}
"""


class Search(msgspec.Struct):
    workload: str | None = None
    given: dict = {}
    nemeses: tuple = (*NEMESES, "outage")
    outages: tuple = OUTAGES
    version: str = ""
    machines: int = 1
    has_corpus: bool = False


SEARCHES = {
    "plain": Search(),
    "three machines": Search(machines=3),
    "a corpus": Search(has_corpus=True),
    "only new": Search(given={"only-new": True}),
    "a workload": Search("register"),
    "raw": Search("raw"),
    "a fixed mode": Search(given={"commit": "async", "broken-rules": "fail", "record-messages": True}),
    "only outages": Search(given={"nemesis": ("outage",)}, nemeses=("outage",)),
    "outages and kills": Search(given={"nemesis": ("kill", "outage")}, nemeses=("kill", "outage")),
    "no outages": Search(given={"nemesis": ("kill", "raft")}, nemeses=("kill", "raft"), outages=()),
    "a topology": Search(given={"topology": "topology.yaml"}, nemeses=(*NEMESES, "zone-loss", "outage")),
    "an old release": Search(given={"version": "mine", "only-new": True}, version="7.5.1"),
}


def made_up_result(order, luck):
    """Rounds differ in length and states. Some starve, some fail, and some of those that record break a rule."""
    recipe = order.recipe
    ended = Round(order.number, recipe, ExitCode.VALID, [], order.length_s * (0.5 + luck()), 20 + 40 * luck())
    ended.states = [f"{name} {int(9 * luck())}" for name in (recipe.workload, "log", *recipe.nemeses)]
    ended.has_failpoints = order.number == 20
    if "raft" in recipe.nemeses and luck() < 0.25:
        rule = RULES[int(len(RULES) * luck())]
        ended.findings = [Finding(BROKEN_RULE, rule, rule, only_reported=True)]
    if luck() < 0.05:
        ended.code, ended.findings = ExitCode.UNKNOWN, [STARVED, *ended.findings]
    elif luck() < 0.1:
        ended.code, ended.findings = ExitCode.ANOMALY, [Finding("stale-read", "", "old"), *ended.findings]
    return RoundResult(ended)


def orders_of(search, seed, folder, corpus=None):
    """Return the orders of 36 rounds. After 18, the search loses its running rounds and continues from its file."""
    folder.mkdir()
    (folder / "topology.yaml").write_text(TOPOLOGY)
    if search.has_corpus and not corpus:
        orders_of(search, seed + 100, folder / "earlier", Corpus(folder / "corpus"))
        corpus = Corpus(folder / "corpus")
    given = search.given
    if "topology" in given:
        given = with_topology_read({"topology": str(folder / "topology.yaml"), "version": "v8.5.4"})
    tally = RoundsTally(seed, search.workload, given, nemeses=search.nemeses, themes={"outage": search.outages})
    leave_out_triggers(tally, search.version)
    luck = random.Random(seed).random
    orders = []
    for _ in range(2):
        source = Rounds(folder, tally, None, (), corpus, version=search.version)
        running = deque()
        for place in range(18):
            orders.append(source.draw(MACHINE).args[0])
            running.append((place, made_up_result(orders[-1], luck)))
            if len(running) == search.machines:
                source.record(*running.popleft(), MACHINE)
        source.save()
        tally = replace(read_tally(folder, RoundsTally), given=given)
    return orders


def digest(value):
    return hashlib.sha256(msgspec.json.encode(value, order="sorted")).hexdigest()[:12]


def drawn_digest(name, seeds, folder):
    orders = [order for seed in seeds for order in orders_of(SEARCHES[name], seed, folder / str(seed))]
    return digest([(order.number, order.length_s, released_fields(order.recipe)) for order in orders])


@pytest.fixture(autouse=True)
def _released_sorts_without_engine(monkeypatch):
    only_released_sorts(monkeypatch)
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    with without_engine(lambda _: None):
        yield


def test_a_seed_draws_the_same_rounds(tmp_path):
    assert drawn_digest("plain", [0], tmp_path) == "b8c6d6abf1da"


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "expected"),
    {
        "plain": "133d653bb4bd",
        "three machines": "2127e14417b4",
        "a corpus": "0409dc60160c",
        "only new": "7cc10bf1e086",
        "a workload": "9ecda66398f7",
        "raw": "24b2481b0b71",
        "a fixed mode": "a99448c98481",
        "only outages": "c7772ffcd1d5",
        "outages and kills": "18c5d5a337e7",
        "no outages": "4f5997c79585",
        "a topology": "9d8ba522f474",
        "an old release": "9b51e20e6d5f",
    }.items(),
)
def test_many_seeds_draw_the_same_rounds(tmp_path, name, expected):
    assert drawn_digest(name, range(1, 9), tmp_path) == expected


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "expected"),
    {
        "plain": "255422804c3f",
        "only new": "c51094ad3871",
        "a workload": "68fca055339c",
        "raw": "f48b8dafa63d",
        "a fixed mode": "1e030f92548d",
        "only outages": "75b6c2a13dbe",
        "outages and kills": "fac44bd7861c",
        "a topology": "8997a0780c3a",
        "an old release": "de687aad650d",
    }.items(),
)
def test_the_rounds_have_the_same_runs_and_programs(tmp_path, monkeypatch, name, expected):
    trials = []

    def note_run(plan, *_):
        spec = plan.spec
        words = spec.command_line().replace(spec.out, "").replace(str(tmp_path), "")
        trials.append((words, spec.named, settings_of(spec), plan.schedule.faults))
        raise KeyboardInterrupt

    def note_programs(trial):
        trials.append({name: value for name, value in trial.options.items() if name not in ("out", "topology")})
        raise KeyboardInterrupt

    monkeypatch.setattr("quorumquake.harness.run.run.run_here", note_run)
    monkeypatch.setattr(ProgramTrial, "carry_out", note_programs)
    for order in orders_of(SEARCHES[name], 1, tmp_path / "search"):
        with pytest.raises(KeyboardInterrupt):
            run_round(replace(order, given={**order.given, "client": "client-go"}))
    assert digest(trials) == expected
