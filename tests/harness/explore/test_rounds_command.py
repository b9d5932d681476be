"""The command of a search on real servers, with a machine that only answers."""

import json
from contextlib import nullcontext

from quorumquake.harness.campaigns.job_plan import JobPlan
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.explore.rounds import command
from quorumquake.harness.explore.rounds.one_round import RoundResult
from quorumquake.harness.explore.rounds.survey import EngineSurvey
from quorumquake.harness.explore.rounds.tally import Round
from tests.support.scripted_worker import Scripted


def test_a_search_keeps_its_finding_when_it_is_resumed_and_its_machine_fails(tmp_path, monkeypatch, capsys):
    def answer(order):
        if order.number > 2:
            raise EnvironmentFailure("the engine has gone")
        findings = [Finding("lost-update", "", f"It is {'very ' * 150}wrong. So it is.")] * (order.number - 1)
        return RoundResult(Round(order.number, order.recipe, ExitCode(len(findings)), findings, testing_s=90))

    machine = Scripted(answer)
    monkeypatch.setattr(command, "workers", lambda *_, **__: nullcontext([machine]))
    monkeypatch.setattr(command, "survey", lambda *_, **__: ([machine], EngineSurvey("", ("kill",), version="8.5.4")))
    monkeypatch.setattr(command, "plan_machines", lambda *_, **__: {machine: JobPlan((), "1 job")})
    typed = {"out": str(tmp_path), "runs": 2, "format": "json", "seed": 1, "client": "client-go"}

    assert command.explore_in_docker("bank", typed, None) == ExitCode.ANOMALY
    out, err = capsys.readouterr()
    begun = json.loads(out)
    assert (begun["rounds"], "very wrong." in err, "…" in err) == (2, True, False)

    assert command.explore_in_docker(None, {**typed, "resume": begun["folder"]}, None) == ExitCode.ANOMALY
    out, err = capsys.readouterr()
    assert (json.loads(out)["report"], "the engine has gone" in err) == (begun["report"], True)
