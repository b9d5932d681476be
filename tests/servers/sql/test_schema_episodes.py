"""The writers, the changer and the shrinker of ``schema`` run on MariaDB, which has a stand-in for TiDB's jobs."""

import asyncio
import itertools
import random
import subprocess
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock
from urllib.parse import urlsplit

import pytest

from quorumquake.checkers.schema.episodes import Episode, Flaw
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND, RealClock
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.schema.entries import SCHEMA, SCHEMA_RECORD, End, Read, Start, Write
from quorumquake.harness.records.schema.shape import PARTITIONS, Index, parts
from quorumquake.harness.schema import changer, replay, session, shrink
from quorumquake.harness.schema.draws import draw_setting
from quorumquake.harness.schema.episode import play
from quorumquake.harness.schema.script import first_scripts
from quorumquake.harness.schema.session import Servers
from quorumquake.harness.shrink.real.command import Order
from quorumquake.harness.system import machine_clock
from quorumquake.reports.shrink.scripts import ShrunkScript, ShrunkScripts
from tests.support.episodes import judge, statements
from tests.support.sql.jobs_on_mariadb import WRITE_ONLY, JobsOnMariadb
from tests.support.sql.servers import find_program, query

CALM = SimpleNamespace(is_over=bool, last_fault=int, allow_fault=bool, may_replace=lambda: True)


@pytest.fixture
def url(mariadb, monkeypatch):
    """No wait for the load ends by a time, so a slow machine meets the same states."""
    for name in ("_HOLD_S", "_SLOW_NS", "_REST_NS"):
        monkeypatch.setattr(changer, name, 60 if name.endswith("_S") else 600 * SECOND)
    monkeypatch.setattr(session, "_CONNECT_S", 60)
    monkeypatch.setattr(replay, "_RELOAD_S", 0)
    monkeypatch.setattr(replay, "_LOOK_S", 0.01)
    query(mariadb.url, *(f"DROP DATABASE IF EXISTS qq_schema_{letter}" for letter in "ab"))
    return mariadb.url


def suits_mariadb(number, groups):
    setting = draw_setting(Streams(1).below(SCHEMA, number)("table"), groups, "t1")
    is_plain = PARTITIONS not in setting.shape and setting.shape["id"].generated != "AUTO_RANDOM"
    has_indexes = setting.key.is_unique and len(parts(setting.shape, Index)) > 1
    return is_plain and has_indexes and setting.size <= 30 and sorted(setting.groups) == sorted(groups)


def episode_on(server, *groups):
    """Play the first episode of a seed that has one change of each group."""
    number, entries = next(number for number in itertools.count(1) if suits_mariadb(number, groups)), []
    servers = Servers(server.connectors, RealClock(), entries.append)
    assert asyncio.run(play(servers, CALM, 1, number, groups=groups, table="t1"))
    return entries


@pytest.mark.parametrize("groups", [("index", "check"), ("column", "rename")], ids="+".join)
def test_on_a_sound_database_an_episode_is_valid_and_so_is_any_part_of_it(url, groups):
    entries = episode_on(JobsOnMariadb(url), *groups)
    verdict = judge(entries)
    assert (verdict.note, verdict.anomalies, verdict.valid, verdict.details["complete"]) == ("", [], True, 1)
    assert all(job.outcome.state for job in Episode(entries[0], entries).jobs[1:])
    assert {"UPDATE", "INSERT"} <= {each.sql.split()[0] for each in statements(entries, Write) if not each.error}

    last = Flaw("", statements(entries, Read)[-1], "", "", "")
    *_, whole = first_scripts(Episode(entries[0], entries), last)
    draw, writes = random.Random(1), 0
    for number, share in enumerate((1, 0.95, 0.8)):
        dropped = {step.unit for step in whole.steps if draw.random() >= share}
        script = replace(whole, steps=tuple(step for step in whole.steps if step.unit not in dropped))
        record = [Start(0, 0, 0)]
        servers = Servers(JobsOnMariadb(url).connectors, RealClock(), record.append, is_plain=True)
        asyncio.run(replay.Replay(servers, script, f"r{number}").play())
        assert judge([*record, End(0)]).counts.keys() <= {"wrong-total"}
        writes += len(statements(record, Write)[1:])
    assert writes


def empty_index(sql, state):
    return f"{sql} LIMIT 0" if "FORCE INDEX" in sql and state == WRITE_ONLY else sql


def shrunk(server, entries, out, monkeypatch, capsys):
    """Carry out ``shrink`` for a run with this record, with the server in place of a new cluster."""
    source, folder = (RunFolder.create(out, name, "seed1") for name in ("schema", "shrink"))
    SCHEMA_RECORD.append(source, entries)
    monkeypatch.setattr(shrink, "HeldCluster", lambda *_: nullcontext(SimpleNamespace(failure=None)))
    monkeypatch.setattr(shrink, "connectors_of", lambda _: asyncio.sleep(0, server.connectors))
    with asyncio.Runner() as runner:
        plan = SimpleNamespace(cluster=SimpleNamespace(run=runner.run, start=AsyncMock(), stop=AsyncMock()))
        results = Results(valid=False, verdicts=[judge(entries)])
        order = Order(source, results, lambda: plan, lambda: folder, machine_clock.monotonic() + 3600, {})
        return shrink.shrink_episodes(order), folder.path, capsys.readouterr().out


def test_a_mistake_in_one_state_is_found_and_shrinks_to_the_statements_that_it_needs(
    url, tmp_path, monkeypatch, capsys
):
    entries = episode_on(JobsOnMariadb(url, empty_index), "index", "check")
    assert "ways-differ" in judge(entries).counts
    code, folder, screen = shrunk(JobsOnMariadb(url, empty_index), entries, tmp_path, monkeypatch, capsys)
    lines = (folder / "ways-differ.sql").read_text().splitlines()
    sql = [line for line in lines if not line.startswith("--")]
    assert (code, "5 of 5" in screen, len(sql) <= 14) == (ExitCode.ANOMALY, True, True), lines
    assert sql[1].endswith("1 affected row")
    assert "FORCE INDEX" in sql[-1]
    assert "'write only'" in [line for line in lines if line.startswith("-- pause")][-1]


def test_the_player_keeps_sessions_apart_and_waits_for_the_background(url, tmp_path):
    lines = [
        "/* a */ CREATE TABLE played (v INT);",
        "/* a */ BEGIN;",
        "/* a */ INSERT INTO played VALUES (7);  -- 1 affected row",
        "/* b on server 2 */ SELECT * FROM played;",
        "/* ddl-1, in the background */ ALTER TABLE played ADD w INT DEFAULT 8;",
        "-- pause 0 s",
        "/* a */ COMMIT;",
        "-- wait for ddl-1",
        "/* b on server 2 */ SELECT nothing;",
        f"/* b on server 2 */ SELECT v + w FROM played \\! touch {tmp_path}/done;",
        "/* b on server 2 */ SELECT v + w FROM played;",
    ]
    for name, text in ShrunkScripts([ShrunkScript("bug", lines)], ExitCode.ANOMALY).files().items():
        (tmp_path / name).write_text(text)
    client = (
        f"{find_program('mariadb')} --no-defaults -h 127.0.0.1 -P {urlsplit(url).port} -u root {urlsplit(url).path[1:]}"
    )
    command = ["bash", "play.sh", "bug.sql", client]
    output = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=300, check=True).stdout
    answers = [line.split()[:2] for line in output.splitlines() if line.startswith("    ")]
    assert [answers[3], answers[6], answers[-1]] == [["Empty", "set"], ["ERROR", "1054"], ["|", "15"]]
    assert not (tmp_path / "done").exists()
