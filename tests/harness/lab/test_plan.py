"""The options of a lab, and the guards of a hosts file. No test here contacts a server."""

import socket
from pathlib import Path

import pytest

from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.options import RUN, SERVERS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.lab.guards import Guards
from quorumquake.harness.lab.plan import lab_spec
from quorumquake.harness.run.live import LiveRun
from quorumquake.harness.run.plan import make_spec, plan_run, spec_of
from tests.harness.drill.test_failures import hosts_file

HOUR = 3600 * SECOND


def planned(workload=None, file=None, **options):
    return plan_run(lab_spec(workload, read_options(options, RUN | SERVERS), file or {}))


def test_a_lab_draws_no_fault_and_has_clients_for_its_highest_rate():
    plan = planned(payments=30, nemesis="all", file={"time-limit": 5.0})
    assert (plan.schedule.faults, plan.spec.max_rate, plan.spec.time_limit_ns) == ((), 60, 4 * HOUR)
    assert plan.spec.concurrency == make_spec("payments", payments=60).concurrency
    assert plan.spec.workload_options["whole_read_every"]


@pytest.mark.parametrize(
    ("workload", "options", "words"),
    [
        (None, {"max_rate": 10}, "--max-rate"),
        ("bank", {"rate": 0}, "--rate"),
        ("bank", {"rate": "auto"}, "--rate"),
        (None, {"nemesis": "outage"}, "--nemesis outage"),
        (None, {"drill": "all"}, "drill"),
    ],
)
def test_refusals(workload, options, words):
    with pytest.raises(UsageError, match=words):
        planned(workload, **options)


def test_other_runs_refuse_the_options_of_a_lab():
    with pytest.raises(UsageError, match="--speed is for a lab"):
        plan_run(make_spec("bank", speed=2))


@pytest.fixture
def on_hosts(tmp_path):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield {"cluster": f"pd://127.0.0.1:{closed.getsockname()[1]}", "hosts": hosts_file(tmp_path)}


def guards_of(plan, tmp_path):
    return Guards(LiveRun(plan, RunFolder.create(tmp_path, "lab", "seed"), Watcher())._run)


def test_with_a_hosts_file_the_command_names_the_faults(on_hosts):
    with pytest.raises(UsageError, match="name each fault"):
        planned(file={"nemesis": ("kill",)}, **on_hosts)
    assert "kill" in facilities_of(planned(nemesis="kill", **on_hosts).cluster).hosts._needs


def test_no_order_passes_the_guards_of_a_hosts_file(on_hosts, tmp_path):
    guards = guards_of(planned(nemesis="kill,partition", **on_hosts), tmp_path)
    assert {kind: form.longest_s for kind, form in guards.forms.items() if not form.why_not} == {
        "partition": 300,
        "kill": 300,
    }
    kill = guards.read_fault({"kind": "kill", "on": "tikv1"}, 0, HOUR)
    assert kill.duration == 300 * SECOND
    for table, words in [
        ({"kind": "pause", "on": "tikv1"}, "--nemesis pause"),
        ({"kind": "kill", "on": "tikv1", "for": "301s"}, "at most"),
        ({"kind": "kill", "on": ["tikv1", "tikv2"]}, "majority = true"),
        ({"kind": "partition", "on": "tikv1", "to": "clients"}, "--nemesis client-partition"),
    ]:
        with pytest.raises(UsageError, match=words):
            guards.read_fault(table, 0, HOUR)
    with pytest.raises(UsageError, match="never overlap"):
        guards.preview(guards.read_fault({"kind": "kill", "on": "pd1"}, 0, HOUR), [guards.preview(kill, [])])


def test_a_hosts_file_may_allow_a_majority_and_add_faults(on_hosts, tmp_path):
    file = Path(on_hosts["hosts"])
    commands = 'start = "true"\nverify = "true"\n'
    own = f'[faults.mine]\n{commands}stop = "true"\n[faults.final]\n{commands}'
    file.write_text(f"majority = true\n{file.read_text()}{own}")
    guards = guards_of(planned(nemesis="kill,mine,final", **on_hosts), tmp_path)
    both = guards.read_fault({"kind": "kill", "on": "pd1,pd2"}, 0, HOUR)
    assert guards.lost_majorities(guards.preview(both, []), []) == "PD"
    assert guards.read_fault({"kind": "mine"}, 0, HOUR).kind == "own:mine"
    assert "no stop" in guards.forms["own:final"].why_not


def test_the_rate_of_payments_has_one_meaning():
    typed, from_file = lab_spec(None, {"rate": 6.0}, {}), lab_spec(None, {}, {"rate": 6.0})
    assert (typed.payments, typed.rate, typed.max_rate) == (6, 0, 12)
    assert (from_file.payments, from_file.rate) == (20, 0)
    with pytest.raises(UsageError, match="give only one"):
        lab_spec(None, {"rate": 6.0, "payments": 8.0}, {})


def test_the_options_of_a_lab_in_the_file_do_not_disturb_other_runs():
    file = {"max-rate": 100.0, "speed": 5.0}
    in_lab, in_run = lab_spec(None, {}, file), plan_run(spec_of("bank", {}, file)).spec
    assert (in_lab.max_rate, in_lab.speed, in_run.max_rate, in_run.speed) == (100, 5, None, None)
