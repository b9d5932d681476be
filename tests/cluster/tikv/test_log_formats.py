"""A user's own servers may log in other formats than ours. The harness still detects and shows their panics."""

import json

import pytest

from quorumquake.cluster.hosts.exits import explain_exit
from quorumquake.cluster.hosts.inventory.node import merge_logs
from quorumquake.cluster.tikv.profile import TikvProfile
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.reports.story.crash import _backtrace

TIME = "2026/08/22 10:00:02.000 +00:00"


def line(**fields):
    return json.dumps(fields, separators=(",", ":"))


INFO = line(level="INFO", caller="peer.rs:5111", message="panic", time=TIME)
TIKV = line(level="FATAL", caller="lib.rs:480", message="oops", time=TIME, backtrace="0: a\n1: b\n", location="c.rs:9")
PD = line(level="FATAL", time=TIME, caller="log.go:87", message="panic", recover="nil map", stack="0: a\n1: b")


@pytest.mark.parametrize(
    ("last", "cause"),
    [
        (TIKV, "crash"),
        (PD, "crash"),
        ('[FATAL] [panic] [recover="nil map"] [stack="main.go:1"]', "crash"),  # PD without times and callers
        ('[FATAL] [lib.rs:480] [oops] [backtrace="0: a"]', "crash"),
        (line(level="FATAL", time=TIME, caller="main.go:282", message="run server failed", stack="a"), "other"),
        (line(level="FATAL", caller="setup.rs:312", message="panic_mark_file exists", time=TIME), "other"),
        (INFO, "other"),
    ],
)
def test_a_panic_is_a_crash_in_every_format(last, cause):
    assert explain_exit(1, [INFO, last], TikvProfile(None))[0] == cause


@pytest.mark.parametrize("panic", [TIKV, PD])
def test_the_story_has_the_backtrace_of_a_panic_in_json(panic):
    assert _backtrace(ServerExit(0, "n1", 1, "crash", [panic, INFO]), None) == ["0: a", "1: b"]


def test_a_long_panic_in_json_keeps_its_location():
    cause, lines = explain_exit(1, [TIKV.replace("0: a", "0: a" * 1000)], TikvProfile(None))
    assert "c.rs:9" in ServerExit(0, "n1", 1, cause, lines).cause_line


@pytest.mark.parametrize("text", [TIKV, PD, line(time=TIME, level="INFO")])
def test_a_line_of_json_in_a_file_keeps_its_time(text):
    assert merge_logs([text], now=0).startswith(b"2026-08-22T10:00:02+00:00 ")
