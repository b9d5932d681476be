"""A feature in one file takes part in the run, the check and the report, once it is in the catalogue."""

import json

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.config.capabilities import declared
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.features.catalogue import FEATURES
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.reports.run import document
from tests.harness.features.embargo import FILE, Banned, Embargo, sections


@pytest.fixture
def embargo(monkeypatch):
    monkeypatch.setattr(document, "declared", lambda part: (*declared(part), sections))
    FEATURES.insert(-1, Embargo)
    yield
    FEATURES.remove(Embargo)


def assert_takes_part(out, **options):
    finished = run(plan_run(make_spec("bank", seed=1, nemesis="none", time_limit=3, out=str(out), **options)))
    folder, failed = finished.folder, [op for op in History.load(finished.folder.path).ops() if op.error]
    assert {op.process for op in failed if op.error_word == Banned.word} == {0}
    refused = sum(op.error_word == Banned.word for op in failed)
    assert json.loads((folder.path / FILE).read_text()) == refused

    def assert_shows():
        verdicts = json.loads(folder.results.read_text())["verdicts"]
        assert [each["valid"] for each in verdicts if each["checker"] == "embargo"] == [True]
        assert f">&lt;process 0&gt;: {refused} refusals</p>" in folder.report.read_text()

    assert_shows()
    folder.results.unlink()
    folder.report.unlink()
    assert invoke(["check", str(folder.path)]) == finished.code != ExitCode.ANOMALY
    assert invoke(["report", str(folder.path)]) == ExitCode.VALID
    assert_shows()


@pytest.mark.long
@pytest.mark.usefixtures("embargo")
@pytest.mark.parametrize("options", [{}, {"epoch_size": 100, "value_size": "300"}], ids=str)
def test_on_the_simulator(tmp_path, options):
    assert_takes_part(tmp_path, **options)


@pytest.mark.usefixtures("embargo")
def test_on_the_stand_in(tmp_path, standin):
    assert_takes_part(tmp_path, cluster=standin.url, client="client-go", value_size="300")


@pytest.mark.long
def test_its_checker_decides_the_verdict_of_a_run_that_lacked_it(tmp_path, request):
    finished = run(plan_run(make_spec("bank", seed=1, nemesis="none", time_limit=3, out=str(tmp_path))))
    assert finished.code == ExitCode.VALID
    request.getfixturevalue("embargo")
    assert invoke(["check", str(finished.folder.path)]) == ExitCode.ANOMALY
