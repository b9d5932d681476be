"""Programs of users go on working: their workloads, services and tests, and every public name of the releases."""

import json
import re
import subprocess
import sys

import pytest

import quorumquake
from quorumquake.workloads.parts.base import MISTAKE
from tests.compat.conftest import HERE, call
from tests.compat.names import names

QUICK = ("--time-limit", "10", "--seed", "3", "--nemesis", "partition", "--rate", "40")
RELEASES = sorted(path.stem for path in (HERE / "names").iterdir())
REPLACED = {"bank": {"mode"}}  # options of workloads
ELSEWHERE = {"ExternalCluster": {"pd_addresses"}, "Workload": {"summary"}}  # set by __init__; its docstring


@pytest.fixture(scope="module")
def today():
    return json.loads(json.dumps(names()))


@pytest.mark.parametrize("release", RELEASES)
def test_every_name_of_a_release_is_there(release, today):
    before = json.loads((HERE / "names" / f"{release}.json").read_text())
    assert before["exit codes"].items() <= today["exit codes"].items()
    for kind in ("nemeses", "faults", "bugs", "kinds"):
        assert set(before[kind]) <= set(today[kind])
    for command, options in before["commands"].items():
        assert set(options) <= set(today["commands"][command]), command
    for workload, options in before["workloads"].items():
        assert set(options) <= {*today["workloads"][workload], *REPLACED.get(workload, ())}, workload


@pytest.mark.parametrize("release", RELEASES)
def test_a_stored_run_needs_no_option_that_its_release_lacked(release):
    for name, options in json.loads((HERE / "names" / f"{release}.json").read_text())["workloads"].items():
        needed = {each.name for each in quorumquake.WORKLOADS[name].OPTIONS if not each.added_later}
        assert needed - {MISTAKE} <= set(options), name


@pytest.mark.filterwarnings("ignore::FutureWarning")
@pytest.mark.parametrize("release", RELEASES)
def test_every_public_name_of_a_release_has_its_attributes(release):
    before = json.loads((HERE / "names" / f"{release}.json").read_text())
    for name in before["others"]:
        assert hasattr(quorumquake, name), name
    for name, attributes in before["public"].items():
        found = getattr(quorumquake, name)
        have = {*dir(found), *getattr(found, "__annotations__", ()), *ELSEWHERE.get(name, ())}
        have.update(getattr(found, "__dataclass_fields__", ()))  # also inherited fields without a default
        assert set(attributes) <= have, name


@pytest.mark.parametrize("release", sorted({*RELEASES} - {"5c397c9", "a653719"}))  # their lists have no arguments
def test_every_public_name_takes_the_arguments_of_the_release(release, today):
    for name, before in json.loads((HERE / "names" / f"{release}.json").read_text())["arguments"].items():
        now = today["arguments"][name]
        assert now["by position"][: len(before["by position"])] == before["by position"], name
        assert set(before["by name"]) <= set(now["by name"]), name


@pytest.mark.parametrize(("old", "new"), [("Scene", "Situation"), ("World", "Topology"), ("TxnMode", "Locks")])
def test_a_replaced_name_warns_and_names_the_new_one(old, new):
    with pytest.warns(FutureWarning, match=f"quorumquake.{old} has been replaced: use quorumquake.{new}"):
        assert getattr(quorumquake, old) is getattr(quorumquake, new)


@pytest.mark.long
@pytest.mark.usefixtures("at_home")
@pytest.mark.parametrize("release", RELEASES)
def test_a_program_works(release, tmp_path):
    program = [sys.executable, HERE / "programs" / f"release_{release}.py", tmp_path]
    done = subprocess.run(program, capture_output=True, text=True, check=False, timeout=600)
    assert done.returncode == 0, done.stderr
    warned = set(re.findall(r"FutureWarning: (.*) has been replaced", done.stderr))
    assert ("Bounce.strike" in warned) == (release == "5c397c9")


@pytest.mark.long
@pytest.mark.parametrize(
    "words",
    [
        ("shop.tickets:Tickets", "--workload-opt", "seats=500"),
        ("shop.tickets:Tickets", "--bug", "application:look-first"),
        ("shop.tickets:Register",),
        ("http", "--target", "asgi:shop.wallet:app", "--mapping", "mapping.toml"),
    ],
)
def test_a_workload_or_service_of_a_user_runs(words, at_home, tmp_path):
    done = call("run", *words, *QUICK, "--out", tmp_path)
    assert done.code == 0, done


@pytest.mark.long
@pytest.mark.usefixtures("at_home")
def test_the_marker_and_the_fixture_of_pytest_work():
    gate = [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-c", "/dev/null", "gate_of_a_user.py"]
    done = subprocess.run(gate, capture_output=True, text=True, check=False, timeout=600)
    assert done.returncode == 0, done.stdout
    assert "3 passed, 1 xfailed" in done.stdout
