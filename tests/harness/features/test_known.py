"""Accepted anomalies: only what an entry describes is taken out of a verdict, and everything else still counts."""

import datetime as dt
import json
from collections import Counter

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from msgspec.structs import replace

from quorumquake.checkers.evidence import SHOWN_OF_EACH, run_checks
from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.known import accept
from quorumquake.harness.check.known_file import draft_entries, general_text, read_known
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.compare.command import _read_run
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.known import KnownAnomaly, contains
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.stored import judge_run
from quorumquake.reports.run.html import write_report
from quorumquake.reports.run.results_json import results_json
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.known import draft_entry
from tests.reports import made

LINK = "https://github.com/tikv/tikv/issues/12345"


def panic(message, place="components/raftstore/src/store/peer.rs:1234", at="10:00:02.000"):
    head = f'[2026/12/24 {at} +00:00] [FATAL] [lib.rs:563] ["{message}"]'
    return f'{head} [backtrace="   0: std::panicking ..." ...] [location={place}] [thread_name=apply-0]'


OVERFLOW, UNWRAP = panic("region 7: index 12 out of bounds"), panic("called `Option::unwrap()` on a `None` value")


def crash(at_s, line, **changes):
    fields = {"node": "kv2", "exit_code": 1, "cause": "crash", "lines": [line], "restarted": (at_s + 1) * SECOND}
    return ServerExit(**{"time": at_s * SECOND, **fields, **changes})


def entry(text="region * out of bounds", anomaly="server-crash", **changes):
    return KnownAnomaly(anomaly, text, LINK, "2099-12-31", **changes)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    spec = make_spec("set", seed=1, nemesis="none", time_limit="1s", out=str(tmp_path_factory.mktemp("runs")))
    return run(plan_run(spec)).folder


@pytest.mark.parametrize(
    ("exits", "known", "valid"),
    [
        ([crash(1, OVERFLOW)], [], False),
        ([crash(1, OVERFLOW)], [entry()], True),
        ([crash(1, OVERFLOW), crash(2, UNWRAP)], [entry()], False),  # another panic of the same server
        ([crash(1, OVERFLOW, restarted=None)], [entry()], "unknown"),  # it could not crash again
        ([crash(1, OVERFLOW), crash(2, "", cause="other", exit_code=137)], [entry()], "unknown"),
        ([crash(1, OVERFLOW), ServerExit.unwatched(2 * SECOND, [])], [entry()], "unknown"),
    ],
)
def test_a_known_panic_is_accepted_and_nothing_else(folder, exits, known, valid):
    folder.write_json(folder.exits, exits)
    results, _ = judge_run(folder, known=known)
    assert results.valid == valid
    assert results.exit_code == {True: 0, False: 1, "unknown": 3}[valid]


def test_reports_name_what_is_known_and_keep_the_anomaly(folder):
    folder.write_json(folder.exits, [crash(1, OVERFLOW)])
    known = [entry(), entry("no such panic"), entry("gone", expired=True)]
    results, history = judge_run(folder, known=known)
    folder.write_json(folder.results, results)
    stored = read_results(folder)
    assert stored == results
    assert "out of bounds" in stored.known[0].anomalies[0].explanation
    assert [each.count for each in stored.known] == [1, 0, 0]
    text = " ".join(made.details(results, overview(history)).split())
    assert all(fact in text for fact in ("tikv#12345", "server-crash", "2099-12-31"))
    page = write_report(folder, history).read_text()
    assert f'<a href="{LINK}">tikv#12345</a>' in page
    compared = _read_run(folder, read_spec(folder), stored, "set")
    assert (compared.verdict, compared.anomalies, compared.known) == ("valid", [], ["tikv#12345 (server-crash)"])
    content = json.loads(results_json(results))
    assert (content["valid"], content["anomalies"], content["known"][0]["count"]) == (True, [], 1)


# Mixtures: each checker reports some anomalies, of which it explains only the first ones.

NAMES = ("server-crash", "wrong-total")
FOUND = st.lists(st.tuples(st.sampled_from(NAMES), st.sampled_from(("alpha", "beta", "gamma"))), max_size=5)
CHECKERS = st.lists(st.tuples(FOUND, st.sampled_from((True, "unknown"))), min_size=1, max_size=2)
ENTRIES = st.lists(
    st.builds(entry, st.sampled_from(("alpha", "beta", "*a*m*")), st.sampled_from(NAMES), expired=st.booleans()),
    max_size=4,
)


def verdict_on(found, rest, shown):
    seen, listed = Counter(), []
    for name, text in found:
        seen[name] += 1
        if seen[name] <= shown:
            listed.append(Anomaly(name, [], f"{name}: it was {text}"))
    return Verdict("made", not found, listed, dict(seen), rest=rest)


@given(CHECKERS, ENTRIES, st.integers(1, 5))
@example([([("server-crash", "alpha")] * 2 + [("server-crash", "beta")], True)], [entry("alpha")], 2)
@example([([("server-crash", "alpha")], "unknown")], [entry("alpha")], 2)
def test_a_run_is_valid_only_if_each_anomaly_is_covered(checkers, known, shown):
    verdicts = [verdict_on(found, rest, shown) for found, rest in checkers]
    results = accept(Results(stage="judged", valid=all(not found for found, _ in checkers), verdicts=verdicts), known)
    in_force = [each for each in known if not each.expired]
    open_ = [
        (name, text)
        for found, _ in checkers
        for name, text in found
        if not any(each.describes(name, f"it was {text}") for each in in_force)
    ]
    if results.valid is True:
        assert not open_
        assert all(rest is True for found, rest in checkers if found)
    if open_:
        assert results.valid is False
    if shown == 5 and not open_:  # the checkers have explained everything
        assert results.valid == (all(rest is True for found, rest in checkers if found) or "unknown")
    if known:
        assert sum(results.counts().values()) >= len(open_)


def test_an_invalid_verdict_without_anomalies_stays_invalid():
    verdicts = [Verdict("a", False, rest=True), Verdict("b", False, counts={"server-crash": 1}, rest=True)]
    for verdict in verdicts:
        assert accept(Results(stage="judged", verdicts=[verdict]), [entry()]).valid is False


def test_partial_commits_of_the_client_are_judged_as_without_entries():
    half = Anomaly("half-commit", [], "half-commit: T1 was acknowledged")
    client = Verdict("client-anomaly", "unknown", [half], {"half-commit": 1}, note="1 is missing", rest=True)
    excused = Verdict("set", "unknown", [Anomaly("lost", [], "lost: element 7")], {"lost": 1}, rest=True)
    known = [entry("was acknowledged", "half-commit")]
    assert accept(Results(stage="judged", verdicts=[client]), known).valid is True
    assert accept(Results(stage="judged", verdicts=[client, excused]), known).valid == "unknown"
    assert accept(Results(stage="judged", verdicts=[client, replace(excused, valid=False)]), known).valid is False


def test_what_the_model_allows_is_no_reason_to_fail():
    """The cycle that breaks the model is known, and the write skew beside it is allowed."""
    cycle = Anomaly("G1c", [], "G1c: a cycle", rules_out=["snapshot-isolation", "serializable"])
    skew = Anomaly("G2-item", [], "G2-item: write skew", rules_out=["serializable"])
    verdict = Verdict("graph", False, [cycle, skew], {"G1c": 1, "G2-item": 1}, {"snapshot-isolation": False})
    known = [entry("a cycle", "G1c")]
    for asked, valid in (("snapshot-isolation", "unknown"), ("serializable", False)):
        assert accept(Results(stage="judged", asked=[asked], verdicts=[verdict]), known).valid == valid


def test_intermediate_results_never_become_valid():
    verdict = Verdict(
        "a", False, [Anomaly("server-crash", [], "region 5 out of bounds")], {"server-crash": 1}, rest=True
    )
    assert accept(Results(verdicts=[verdict]), [entry()]).valid == "unknown"


def test_each_of_many_anomalies_is_compared(folder):
    """The last of 300 differs, so an entry for the others must not cover it."""

    def find(_):
        yield from (("wrong-total", [], f"read {number} had a known total") for number in range(299))
        yield "wrong-total", [], last

    folder.write_json(folder.exits, [])
    _, history = judge_run(folder)
    for last, valid in (("read 299 had a known total", True), ("a total that nobody knows", False)):
        context = CheckContext(known=frozenset({"wrong-total"}))
        found = run_checks([Invariant("made", find)], history, context)
        results = accept(Results(stage="judged", verdicts=found), [entry("had a known total", "wrong-total")])
        assert results.valid is valid
        assert [each.explanation for each in results.anomalies()] == ([] if valid else [f"wrong-total: {last}."])
    assert len(run_checks([Invariant("made", find)], history, CheckContext())[0].anomalies) == SHOWN_OF_EACH


# The file.


@pytest.mark.parametrize(
    ("text", "pattern", "is_there"),
    [
        ('["a [b] (c)? $1 \\d+"]', '["a [b] (c)? $1 \\d+"]', True),
        ("index 12 of region 7", "index * of region", True),
        ("index 12 of region 7", "region * index", False),
        ("The server\n  crashed", "the server crashed", True),
        ("aab", "a*ab", True),
        ("ab", "ab*b", False),
    ],
)
def test_a_text_is_plain_except_for_the_asterisk(text, pattern, is_there):
    assert contains(text, pattern) is is_there


WHOLE = {"anomaly": "server-crash", "text": "out of bounds", "link": LINK, "until": "2099-12-31"}


def written(**changes):
    entry = {name: value for name, value in (WHOLE | changes).items() if value is not None}
    return "\n".join(["[[known]]", *(f"{name} = {json.dumps(value)}" for name, value in entry.items())])


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("[[known", "not valid TOML"),
        ("[[knwon]]\n", "did you mean 'known'"),
        ("[known]\ntext = 'a'", "two brackets"),
        (written(untill="2099-12-31"), "entry 1.*'until'"),
        (written(anomaly="server-crahs"), "entry 1.*'server-crash'"),
        (written(anomaly="crash"), "did you mean 'server-crash'"),
        (written(anomaly="G-single-realtme"), "did you mean 'G-single-realtime'"),
        (written(anomaly=None), "entry 1: anomaly is missing"),
        (written(text="*"), "would cover every"),
        (written(text=3), "text must be"),
        (written(text="server kv2 crashed at * (exit code 1)"), "would cover every"),
        (written(link=""), "link is missing"),
        (written(until=None), "until is missing"),
        (written(until="soon"), "until.*'soon'"),
        (written() + "\n" + written(until=""), "entry 2"),
    ],
)
def test_a_mistake_in_the_file_is_one_sentence(tmp_path, text, words):
    path = tmp_path / "known.toml"
    path.write_text(text)
    with pytest.raises(UsageError, match=words) as error:
        read_known(path)
    assert str(path) in str(error.value)
    assert "\n" not in str(error.value)


def test_an_entry_holds_until_the_end_of_its_last_day(tmp_path):
    today = dt.date.today()  # noqa: DTZ011 (as the reader does)
    for day, expired in ((today + dt.timedelta(1), False), (today - dt.timedelta(2), True)):
        (tmp_path / "known.toml").write_text(written(until=None) + f"\nuntil = {day}")
        (found,) = read_known(tmp_path / "known.toml")
        assert (found.until, found.expired) == (day.isoformat(), expired)
    (tmp_path / "known.toml").write_text(written(anomaly="melted-disk"))  # of a workload of one's own
    assert read_known(tmp_path / "known.toml")[0].anomaly == "melted-disk"


@pytest.mark.parametrize(
    ("link", "label"),
    [
        (LINK, "tikv#12345"),
        (f"{LINK}#issuecomment-7", "tikv#12345"),
        ("https://gitlab.example.com/group/db/-/issues/7", "db#7"),
        ("PAY-17", "PAY-17"),
        ("https://example.com/bugs?id=7", "https://example.com/bugs?id=7"),
    ],
)
def test_the_label_of_a_bug_report(link, label):
    assert KnownAnomaly("server-crash", "oops", link, "2099-12-31").label == label


# Drafts.

GO = """panic: runtime error: index out of range [5] with length 3

goroutine 9 [running]:
runtime.goPanicIndex()
	/go/src/runtime/panic.go:88 +0x1
pd.find(0xc0001)
	/pd/server/region.go:123 +0x1a""".splitlines()


def test_a_draft_covers_the_same_bug_in_the_next_run_and_no_other(folder, tmp_path):
    folder.write_json(folder.exits, [crash(1, OVERFLOW), crash(2, UNWRAP)])
    draft = draft_entries(judge_run(folder)[0])
    path = tmp_path / "known.toml"
    path.write_text(draft)
    with pytest.raises(UsageError, match="link is missing"):
        read_known(path)
    path.write_text(draft.replace('link = ""', f'link = "{LINK}"').replace('until = ""', 'until = "2099-12-31"'))
    known = read_known(path)
    assert len(known) == 2
    later = panic("region 123: index 9 out of bounds", at="23:59:59.999")
    folder.write_json(folder.exits, [crash(2, later, node="kv1"), crash(2, UNWRAP, node="kv3")])
    assert judge_run(folder, known=known)[0].valid is True
    for other in (panic("region 7: no such peer"), panic("called `Option::unwrap()` on a `None` value", "src/x.rs:5")):
        folder.write_json(folder.exits, [crash(1, other)])
        assert judge_run(folder, known=known)[0].valid is False


@pytest.mark.parametrize(
    ("name", "text", "warns"),
    [
        ("stale-read", "The read by process * read key *", True),
        ("broken-rule", "The rule one-vote was broken", True),
        ("server-crash", "index * out of bounds [location=src/a.rs:5]", False),
        ("wrong-snapshot", "0 put a; 1 get a", False),
    ],
)
def test_a_draft_warns_if_it_names_only_a_symptom(name, text, warns):
    assert ("also accepts other bugs" in draft_entry(name, text)) == warns


@pytest.mark.parametrize(
    ("lines", "text"),
    [
        (
            GO,
            "panic: runtime error: index out of range [*] with length * at /pd/server/region.go:123",
        ),
        (["SIGSEGV: segmentation violation", "\truntime/os_linux.go:73 +0x1"], "SIGSEGV: segmentation violation"),
        (["thread 'apply-0' panicked at src/a.rs:5:9:", "oops 7"], "thread 'apply-*' panicked at src/a.rs:5:*: oops *"),
        (["panic: id 7f3e90aa-beef-4eda-b66d-6215d287ad46 at key 7480FF00AB"], "panic: id * at key *"),
        ([], ""),
        (["[2026/12/24 10:00:02.000 +00:00] [INFO] [peer.rs:5] [hello]"], ""),
    ],
)
def test_the_draft_of_a_panic_names_its_place(folder, lines, text):
    folder.write_json(folder.exits, [crash(1, "", lines=lines)])
    results, _ = judge_run(folder)
    assert general_text(results.anomalies()[0]) == text


def test_an_expired_entry_of_a_run_stays_as_it_was(tmp_path):
    """A later check agrees with the run, and needs no file."""
    file = tmp_path / "known.toml"
    file.write_text(written())
    spec = make_spec("set", seed=1, nemesis="none", time_limit="1s", out=str(tmp_path), known=str(file))
    done = run(plan_run(spec))
    file.unlink()
    assert done.code == ExitCode.VALID
    done.folder.write_json(done.folder.exits, [crash(1, OVERFLOW)])
    results, _ = judge_run(done.folder)
    assert results.valid is True
    assert results.known[0].label == "tikv#12345"
    file.write_text(written())
    with pytest.raises(UsageError, match="--fail-fast"):
        plan_run(make_spec("bank", fail_fast=True, known=str(file)))
