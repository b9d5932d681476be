"""A stored run is unknown to a quorumquake that lacks one of its capabilities."""

import json

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.stored.spec import SPEC_FILE


def test_a_spec_names_only_the_capabilities_that_take_part():
    plain, with_feed = (plan_run(make_spec("bank", seed=1, change_feed=flag)).spec for flag in (False, True))
    assert set(with_feed.capabilities) - set(plain.capabilities) == {"feed"}


def test_the_options_of_an_older_run_show_its_capabilities():
    old = {"workload": "storm", "backups": False, "change_feed": True}
    assert SPEC_FILE.upgrade(old)["capabilities"] == ["feed", "storm"]


@pytest.mark.long
def test_it_is_unknown_and_not_repeated(tmp_path, capsys):
    finished = run(plan_run(make_spec("bank", seed=1, nemesis="none", time_limit=3, out=str(tmp_path))))
    assert finished.code == ExitCode.VALID
    spec = json.loads(finished.folder.spec.read_text())
    finished.folder.spec.write_text(json.dumps(spec | {"capabilities": [*spec["capabilities"], "ledger"], "ledger": 1}))
    for command, code in {"check": ExitCode.UNKNOWN, "report": ExitCode.VALID}.items():
        assert invoke([command, str(finished.folder.path)]) == code
    assert "ledger" in capsys.readouterr().out
    with pytest.raises(UsageError, match="ledger"):
        invoke(["replay", str(finished.folder.path)])
