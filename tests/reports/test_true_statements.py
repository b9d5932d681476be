"""A report gives a fault its whole time, a read its result, and a known bug its link."""

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.harness.core.known import Recognition
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Doubt, Incident, Verdict
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.reports.pages.bug_links import with_bug_links
from quorumquake.reports.run.html import render_report
from quorumquake.reports.run.sections import list_steps
from quorumquake.reports.story.focus import find_focus
from quorumquake.reports.terminal.first_screen import fit_sentences
from quorumquake.reports.timeline.scene import Scene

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
    assert with_bug_links(f"<b> ({LINK}) (https://example.com)", results) == (
        f'&lt;b&gt; (<a href="{LINK}">raft-rs#234</a>) (https://example.com)'
    )


def test_the_terminal_cuts_an_incident_at_the_end_of_a_sentence():
    text = "kv3 answered at 31.028 s. kv3 had been replaced as leader."
    assert fit_sentences(text, 40, 1) == ["kv3 answered at 31.028 s. …"]
    assert fit_sentences(text, 40, 2) == ["kv3 answered at 31.028 s. kv3 had been", "replaced as leader."]
    assert fit_sentences("No. kv3 had been replaced as leader.", 20, 1) == ["No. kv3 had been…"]
