"""Workloads that a user wrote: what they may leave out, and what a mistake in them says."""

import itertools
import subprocess
import sys
from pathlib import Path

import pytest

import quorumquake as qq
from quorumquake.harness.campaigns.trial import SimulatedTrial
from quorumquake.harness.cli.new import new_workload
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import spec_of
from quorumquake.reports.words.verdicts import first_finding
from quorumquake.workloads.parts.base import TxnWorkload
from quorumquake.workloads.parts.class_checks import check_class
from quorumquake.workloads.parts.registry import WORKLOADS
from tests.support.forked import quorumquake

GOOD = """\
import quorumquake as qq

class GuestList(qq.TxnWorkload):
    claim = "linearizable"
    kind = "set"

    async def add(self, txn, value):
        await txn.put(value, True)

    async def read(self, txn, value):
        return list(await txn.scan())

    def next_write(self, draw):
        return "add", next(self.unique)
"""
NUMBERS = itertools.count()


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Return a function that writes a module with changes to ``GOOD``, and returns the name of its workload."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", sys.path.copy())

    def write(*changes):
        text = GOOD
        for old, new in zip(changes[::2], changes[1::2], strict=True):
            assert old in text
            text = text.replace(old, new, 1)
        module = f"party{next(NUMBERS)}"
        (tmp_path / f"{module}.py").write_text(text)
        return f"{module}:GuestList"

    return write


def run(name, out, **options):
    spec = qq.make_spec(name, seed=1, time_limit="3s", nemesis="none", out=str(out), **options)
    return qq.run(qq.plan_run(spec))


@pytest.mark.parametrize(
    ("name", "expected"),
    [("TicketSales", "ticket-sales"), ("HTTPCheck", "http-check"), ("Set2", "set2"), ("_My_Shop", "my-shop")],
)
def test_the_name_defaults_to_that_of_the_class(name, expected):
    kind = type(name, (TxnWorkload,), {})
    assert kind.name == expected
    assert type("Other", (kind,), {}).name == "other"
    named = type(name, (TxnWorkload,), {"name": "mine"})
    assert type("Other", (named,), {}).name == "mine"  # as in the first releases


def test_mistakes_can_be_planted_without_an_option_for_them(write):
    name = write("    kind", '    MISTAKES = {"late": "The application is late."}\n    kind')
    assert qq.make_spec(name, bug="application:late").workload_options["mistake"] == "late"


def test_our_workloads_have_no_such_mistake():
    for workload in WORKLOADS.values():
        check_class(workload, TxnWorkload)


CLAIM, KIND, ADD, DRAW = '"linearizable"', 'kind = "set"', "await txn.put(value, True)", "next(self.unique)"


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        (CLAIM, "5", "GuestList.claim must be a consistency model"),
        (CLAIM, '"linearisable"', "did you mean 'linearizable'?"),
        (f"    claim = {CLAIM}\n", "", "GuestList.claim is missing: it must be a consistency model"),
        (KIND, "kind = 'sett'", "GuestList.kind must be .* did you mean 'set'?"),
        (KIND, "kind = 'rw-register'", "claim must be a model that the kind rw-register decides, not 'linearizable'"),
        (KIND, "name = 4", "GuestList.name must be a name such as 'ticket-sales', not 4"),
        (KIND, "OPTIONS = qq.WorkloadOption('a', 1, '')", r"OPTIONS must be a tuple of .* \(option,\)"),
        (KIND, "OPTIONS = (qq.WorkloadOption('a-b', 1, ''),)", "letters, digits and _, not 'a-b'"),
        (KIND, "checkers = lambda self: [qq.Stats]", "must return a list of checkers"),
        (KIND, "checkers = lambda self: 1 / 0", r"party\d+.py, line 5, in <lambda>: ZeroDivisionError"),
        ("next_write(self, draw)", "next_write(self)", r"line 13\) must begin with `def next_write\(self, draw\)`"),
        ("def next_write", "async def next_write", "must begin with `def next_write"),
        ("async def add", "async def keys", r"`def keys\(self\)`: it replaces a method of quorumquake.TxnWorkload"),
    ],
)
def test_a_wrong_class_is_refused_before_the_run(old, new, said, write):
    with pytest.raises(qq.UsageError, match=said) as caught:
        qq.make_spec(write(old, new))
    assert "\n" not in str(caught.value)


@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        ("add(self, txn, value)", "add(self, txn)", r"must begin with `async def add\(self, txn, value\)`"),
        ("async def read", "async def reed", "GuestList needs a method `async def read.* did you mean 'reed'?"),
        ("next_write", "next_wrote", r"GuestList needs a method `def next_write\(self, draw\)`"),
        ('"add", next', '"ad", next', "returned 'ad', but GuestList has no such method; did you mean 'add'?"),
        (f'"add", {DRAW}', '"add"', "must return the name of an operation and its value"),
        (DRAW, "{1, 2}", "the value of the operation 'add' cannot be recorded"),
        (DRAW, "draw.randrange(9)", r"party\d+.py, line 14, in next_write: AttributeError: .* it has below, between"),
        (KIND, "initial = lambda self: [1]", "must return a dict of keys and their values"),
        (KIND, "initial = lambda self: 1 / 0", r"party\d+.py, line 5, in <lambda>: ZeroDivisionError"),
        (KIND, "final_operations = lambda self: None", "must return a list of operations"),
        (KIND, "observe = lambda self, op: op.x", r"party\d+.py, line 5, in <lambda>: AttributeError"),
    ],
)
def test_a_mistake_outside_of_transactions_ends_the_run(old, new, said, write):
    plan = qq.plan_run(qq.make_spec(write(old, new), seed=1, time_limit="2s", nemesis="none"))
    with pytest.raises(qq.UsageError, match=said):
        simulate_run(plan)


@pytest.mark.long
@pytest.mark.parametrize(
    ("new", "said"),
    [
        (
            "await txn.set(value, True)",
            "AttributeError: 'Transaction' object has no attribute 'set'; it has append, delete, get",
        ),
        ("await txn.put(1.5, True)", "TypeError: a key must be a whole number or a text, not 1.5"),
        ("raise KeyError('guest')", "KeyError: 'guest'"),
        ("txn.put(value, True)", "calls txn.put without `await`, which does nothing"),
    ],
)
def test_a_mistake_in_a_transaction_is_no_outcome_of_the_database(new, said, write, tmp_path, recwarn):
    finished = run(write(ADD, new), tmp_path)
    assert finished.code == qq.ExitCode.USAGE
    assert said in finished.failure
    assert "line " in finished.failure
    assert finished.results.valid == "unknown"
    assert not [each for each in recwarn if "never awaited" in str(each.message)]


@pytest.mark.long
def test_an_anomaly_counts_more_than_an_exception_that_it_may_have_caused(write, tmp_path):
    """A database that loses data can make the code of a sound application fail."""
    mistake = "if value == 50: raise KeyError(value)"
    finished = run(write("return list(await txn.scan())", "return [99999]", ADD, f"{ADD}\n        {mistake}"), tmp_path)
    assert finished.code == qq.ExitCode.ANOMALY
    assert "KeyError: 50" in finished.failure


def test_a_search_reports_a_mistake_in_a_transaction(write):
    trial = SimulatedTrial(qq.make_spec(write(ADD, "raise KeyError"), seed=1, time_limit="2s", nemesis="none"))()
    assert trial.code == qq.ExitCode.USAGE
    assert trial.summary.endswith("in add: KeyError")


@pytest.mark.long
@pytest.mark.parametrize(
    ("error", "word"),
    [("TimeoutError", "timeout"), ("type('SoldOut', (Exception,), {})", "SoldOut"), ("RuntimeError", "RuntimeError")],
)
def test_errors_that_code_raises_on_purpose_leave_the_outcome_open(error, word, write, tmp_path):
    finished = run(write(ADD, f"{ADD}\n        if value == 9: raise {error}"), tmp_path)
    assert finished.code == qq.ExitCode.VALID
    assert [op.error_word for op in finished.history.ops() if op.type == qq.INFO] == [word]


@pytest.mark.long
def test_a_check_that_fails_names_its_line(write, tmp_path):
    check = 'checkers = lambda self: [qq.Invariant("own", lambda history: history.nothing)]'
    finished = run(write(KIND, check), tmp_path)
    assert finished.code == qq.ExitCode.UNKNOWN
    [note] = [verdict.note for verdict in finished.results.verdicts if verdict.checker == "own"]
    assert "'History' object has no attribute 'nothing'" in note
    assert note.endswith(", line 5)")


@pytest.mark.long
def test_a_new_workload_and_its_test_work(tmp_path):
    """Type the commands that ``quorumquake new workload`` prints."""

    def call(line):
        program, *words = line.split()
        if words[0] == "run":
            return quorumquake(*words, "--time-limit", "5", "--nemesis", "none", cwd=tmp_path)
        if program == "quorumquake":
            return quorumquake(*words, cwd=tmp_path)
        return subprocess.run(
            [Path(sys.executable).with_name(program), *words], cwd=tmp_path, capture_output=True, text=True, check=False
        )

    new = call("quorumquake new workload ticket-sales")
    assert new.returncode == 0, new.stderr
    sound, broken, test = [line for line in new.stdout.splitlines() if line.startswith("    ")]
    assert call(sound).returncode == 0
    assert call(broken).returncode == 1
    done = call(f"{test} -k planted")
    assert "1 passed, 3 deselected" in done.stdout, done.stdout


@pytest.mark.parametrize(
    ("name", "said"),
    [
        ("TicketSales", "ticket_sales.py exists already"),
        ("queue", "has a module queue"),
        ("a b", "such as ticket-sales"),
    ],
)
def test_a_new_workload_replaces_nothing(name, said, tmp_path):
    (tmp_path / "ticket_sales.py").write_text("mine")
    with pytest.raises(qq.UsageError, match=said):
        new_workload(name, tmp_path)
    assert [(path.name, path.read_text()) for path in tmp_path.iterdir()] == [("ticket_sales.py", "mine")]


def test_the_example_is_a_new_workload(tmp_path):
    new_workload("tickets", tmp_path)
    example = Path(__file__).parents[2] / "examples" / "tickets.py"
    assert (tmp_path / "tickets.py").read_text() == example.read_text()


def test_a_file_may_have_options_of_other_workloads():
    file = {"workload-opt": {"accounts": 12, "total": 1200, "read_share": 25}}
    assert spec_of("set", {}, file).workload_options == {"read_share": 25}
    with pytest.raises(qq.UsageError, match="acounts"):
        spec_of("set", {}, {"workload-opt": {"acounts": 12}})
    with pytest.raises(qq.UsageError, match="accounts"):
        spec_of("set", {"workload-opt": {"accounts": 12}}, {})


PAGE = (Path(__file__).parents[2] / "docs/write-a-workload.md").read_text()


@pytest.mark.long
def test_the_short_workload_in_the_docs_works(write, tmp_path):
    text = PAGE.partition("```python\n")[2].partition("```")[0]
    (tmp_path / "party.py").write_text(text)
    assert run("party:GuestList", tmp_path).code == qq.ExitCode.VALID


def test_a_finding_is_explained_by_the_anomaly_that_it_names():
    """The shortest run with an anomaly may have another one, too, which is reported first."""
    anomalies = [qq.Anomaly("stale-read", [0], "old"), qq.Anomaly("lost-update", [1], "gone")]
    results = qq.Results(verdicts=[qq.Verdict("a", False, anomalies)])
    assert "old" in first_finding(results)
    assert "gone" in first_finding(results, "lost-update")
