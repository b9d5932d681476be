"""A report gives a fault its whole time, a read its result, and a known bug its link."""

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.harness.core.known import Recognition
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Doubt, Incident, Verdict
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.faults import faults_of, with_faults
from quorumquake.harness.history.history import History
from quorumquake.harness.history.links import LINKS
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.wrapping import first_sentences
from quorumquake.reports.pages.bug_links import link_bugs, recognitions_in
from quorumquake.reports.run.html import render_report
from quorumquake.reports.run.sections import list_steps
from quorumquake.reports.story.focus import find_focus
from quorumquake.reports.timeline.scene import Scene
from quorumquake.reports.words.faults import fault_names

LINK = "https://github.com/tikv/raft-rs/issues/234"
ENTRIES = [
    (2, "nemesis", "info", "raft-hold", {"id": 1}),
    (3, 0, "invoke", "read", [0, None]),
    (4, 0, "ok", "read", [0, 2]),
    (28, "nemesis", "info", "raft-hold", {"id": 1, "targets": ["kv3"]}),
    (29, 0, "invoke", "readback", {"of": 1}),
    (30, 0, "ok", "readback", {"of": 1}),
]
HISTORY = History.from_ops(
    [
        Op(index=index, time=at * SECOND, process=process, type=type_, f=f, value=value)
        for index, (at, process, type_, f, value) in enumerate(ENTRIES)
    ],
    PlainEncoder(),
)


def test_a_fault_that_ends_by_itself_is_in_force_until_then():
    assert [row[2:] for row in list_steps(HISTORY, faults_of(HISTORY), [])[:3]] == [
        ("raft-hold of kv3 begins", "raft-hold of kv3"),
        ("#1 read key 0: ok at 4.000 s. returned [0,2]", "raft-hold of kv3"),
        ("raft-hold of kv3 ends", "none"),
    ]
    assert Scene(HISTORY, Results(), None).describe_faults()[0]["lasting"]


def test_the_timeline_says_why_it_counts_more_operations():
    assert "includes 1 operation for reading commits back" in Scene(HISTORY, Results(), None).notes[0]


def test_a_story_has_the_result_of_a_read():
    focus = find_focus(Anomaly("stale-read", [1], "stale"), Results(), HISTORY)
    assert [txn.title for txn in focus.transactions] == ["read key 0, returned [0,2]"]


def test_a_note_that_is_no_finding_does_not_accuse_the_client():
    verdicts = [
        Verdict(name, valid=True, note="nothing was read", doubts=[Doubt.NOT_READ_BACK]) for name in CLIENT_CHECKERS
    ]
    results = Results(verdicts=verdicts, incidents=[Incident(kind="stale-read", sentence="A read was stale.")])
    assert "Client library:" not in render_report(results, HISTORY)


def test_only_the_address_of_a_recognised_bug_becomes_a_link():
    anomaly = Anomaly("stale-read", [1], "stale", recognition=Recognition("late", "late", LINK, "", "resembles"))
    results = Results(verdicts=[Verdict("registers", valid=False, anomalies=[anomaly])])
    assert link_bugs(f"<b> ({LINK}) (https://example.com)", recognitions_in(results)) == (
        f'&lt;b&gt; (<a href="{LINK}">raft-rs#234</a>) (https://example.com)'
    )


def test_the_terminal_cuts_an_incident_at_the_end_of_a_sentence():
    text = "kv3 answered at 31.028 s. kv3 had been replaced as leader."
    assert [first_sentences(text, 40, lines) for lines in (1, 2)] == ["kv3 answered at 31.028 s.", text]
    assert first_sentences(text, 20, 1) == "kv3 answered at 31.028 s."


def crashes():
    """Return the results of a run in which kv4 and kv1 crash alike, as one incident."""
    line = r'[FATAL] ["failed"] [backtrace="   0: set_panic_hook\n   1: scan ... [location=scan.rs:200]'
    found = [
        Anomaly(
            "server-crash",
            [],
            f"the server {node} crashed: [2027/01/05] {line}",
            start_ns=at * SECOND,
            end_ns=at * SECOND,
        )
        for node, at in (("kv4", 5), ("kv1", 20))
    ]
    incident = Incident("other", "kv4 crashed.", start_ns=5 * SECOND, end_ns=5 * SECOND, anomalies=["server-crash"])
    return Results(valid=False, exit_code=1, verdicts=[Verdict("servers", False, found)], incidents=[incident])


def test_the_timeline_has_each_crash_once():
    scene = Scene(HISTORY, crashes(), None)
    assert [incident["span"][0] for incident in scene.describe_incidents({})] == [5 * SECOND]
    assert [(begin, "kv1" in text) for begin, _, _, text in scene.describe_server_anomalies()] == [(20 * SECOND, True)]


def test_each_backtrace_has_a_line_for_each_frame():
    page = render_report(crashes(), HISTORY)
    assert "hook\\n" not in page
    assert page.count("<span>   0: set_panic_hook</span>") == page.count("[location=scan.rs:200]</p>") == 2


def test_a_fault_on_one_link_is_named_by_that_link():
    plan = {"id": 1, "targets": ["kv2"]}
    done = {**plan, "evidence": {"verified": True, "measured": {LINKS: ["kv2>kv3", "kv3>kv2"]}}}
    ops = [Op(0, at, "nemesis", "info", "start-partition", value) for at, value in ((1, plan), (2, done))]
    history = History.from_ops([*ops, Op(0, 3, 0, "invoke", "read"), Op(0, 4, 0, "ok", "read")], PlainEncoder())
    (anomaly,) = with_faults([Anomaly("stale-read", [2], "")], history)
    assert fault_names(faults_of(history)) == fault_names(anomaly.faults) == "partition of kv2 <-> kv3"
