"""Each order of a simulated lab gets a clear answer, and leaves no fault behind."""

import os
import signal

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.config.option_types import LARGEST
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.live.snapshots import read_snapshot
from quorumquake.harness.records.orders import LAB, End, Heal, Inject, Note, Rate, SetRate, WaitFor, WriteNote
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.nemesis.process_faults import Pause
from quorumquake.nemesis.registry import FAULTS
from tests.support.lab import SMALL, inject, run_lab
from tests.support.properties import examples
from tests.support.virtual_clock import VirtualClock


def outcomes(lab):
    return [answer.outcome for answer in lab.answers]


def saved(lab):
    return read_scenario(lab.finished.folder.scenario, {}).spec


def assert_sound(lab, kinds):
    faults = faults_of(lab.finished.history)
    assert [fault.kind for fault in faults] == kinds
    assert all(fault.verified and fault.healed for fault in faults)
    assert (lab.finished.code, lab.finished.results.interrupted) == (ExitCode.VALID, False)


@pytest.mark.long
def test_faults_overlap_and_end_at_their_time_or_at_an_order(tmp_path):
    script = [
        (2, inject("kill", "kv1")),
        (2, inject("delay", "kv2", 3, to="kv3", delay_ms="50")),
        (3, inject("pause", "pd2")),
        (8, Heal(id=1)),
        (10, End()),
    ]
    lab = run_lab(tmp_path, script, **SMALL)
    assert [(answer.outcome, answer.id) for answer in lab.answers[:3]] == [("done", 1), ("done", 2), ("done", 3)]
    assert_sound(lab, ["kill", "delay", "pause"])
    assert [round(fault.end_ns / SECOND) for fault in faults_of(lab.finished.history)] == [8, 5, 10]
    assert [round(fault.stop / SECOND) for fault in saved(lab).faults] == [8, 5, 10]
    assert saved(lab).time_limit_s in (21, 22)  # the load goes on for 10 s after the last repair


WRONG = [
    (Inject({}), "kind"),
    (Inject({"kind": ["kill"]}), "unknown fault"),
    (inject("kil", "kv1"), "'kill'"),
    (inject("kill"), "on must name"),
    (inject("kill", "kv9"), "kv9"),
    (inject("kill", "clients"), "partition"),
    (inject("kill", {"a": 1}), "on must name"),
    (inject("kill", "kv1", 0), "duration"),
    (inject("kill", "kv1", **{"for": "soon"}), "soon"),
    (inject("kill", "kv1", at="9s"), "omit at"),
    (inject("kill", "kv1", repeat=2), "omit repeat"),
    (inject("kill", "kv1", iops=3), "iops"),
    (inject("pd-transfer", seconds=3), "no duration"),
    (inject("partition", "kv1", to="kv1"), "no link"),
    (inject("delay", "kv1", delay_ms="much"), "delay_ms"),
    (inject("network", "kv1"), "loss_ppm"),
    (inject("network", "kv1", to="kv2", kbit=9), "--cluster docker"),
    (inject("disk-full", "kv1"), "simulated"),
    (inject("clock-drift", "kv1"), "--nemesis clock"),
    (inject("stale-lease", "kv1"), "--nemesis stale-lease"),
    (inject("outage-kill", "kv1"), "plain fault"),
    (Heal(id=1), "no fault 1"),
    (SetRate(rate=9), "--max-rate"),
    (SetRate(rate=float("nan")), "--max-rate"),
    (WriteNote(text=" "), "characters"),
    (WriteNote(text="x" * 501), "500"),
    (WaitFor(wait={"state": "calm"}), "calm"),
    (WaitFor(wait={"state": "leaders-left"}), "stores"),
    (WaitFor(wait={"state": "evicted", "on": "kv1"}), "--cluster docker"),
]


@pytest.mark.long
def test_wrong_orders_are_refused_and_change_nothing(tmp_path):
    lab = run_lab(tmp_path, [*((1, order) for order, _ in WRONG), (12, End())], **SMALL)
    for (order, words), answer in zip(WRONG, lab.answers, strict=False):
        assert (answer.outcome, words in answer.text) == ("refused", True), (order, answer)
    calm = run_lab(tmp_path, [(12, End())], **SMALL)
    assert lab.finished.results.history_sha256 == calm.finished.results.history_sha256
    assert_sound(lab, [])


@pytest.mark.long
def test_repeated_orders_act_once(tmp_path):
    kill = Inject({"kind": "kill", "on": "kv1"}, key="first")
    script = [
        *((1, order) for order in (kill, kill, inject("kill", "kv1"), inject("pause", "kv1"))),
        (2, kill),
        (2, inject("partition", "pd1", to="pd2")),
        (2, inject("partition", "pd2", to="pd1")),
        *((4, order) for order in (Heal(id=1), Heal(id=1), Heal())),
        *((6, order) for order in (Heal(id=1), Heal(), kill, End(), End(), inject("kill", "kv2"))),
    ]
    lab = run_lab(tmp_path, script, **SMALL)
    assert outcomes(lab) == [
        *["done"] * 2,
        *["refused"] * 2,
        "done",
        "done",
        "refused",
        *["done"] * 7,
        *["refused"] * 2,
    ]
    assert lab.answers[0] == lab.answers[1] == lab.answers[4] == lab.answers[12]
    assert_sound(lab, ["kill", "partition"])
    assert faults_of(lab.finished.history)[0].targets == ["kv1"]  # a drawn fault would take another store


@pytest.mark.parametrize(
    ("first", "second", "words"),
    [
        (inject("kill", "kv1"), {"kind": "pause", "on": "kv2"}, "4 regions"),
        (inject("partition", "pd1"), {"kind": "kill", "on": "pd3"}, "PD"),
    ],
)
@pytest.mark.long
def test_the_second_of_two_simultaneous_orders_asks_before_it_takes_a_majority(tmp_path, first, second, words):
    again = Inject(second, key="same", confirmed=True)
    script = [(5, first), (5, Inject(second, key="same")), (6, again), (8, End())]
    lab = run_lab(tmp_path, script, nodes=3, **SMALL)
    assert outcomes(lab) == ["done", "confirm", "done", "done"]
    assert words in lab.answers[1].text
    assert [round(fault.start / SECOND) for fault in saved(lab).faults] == [5, 6]


@pytest.mark.long
def test_a_failed_fault_is_undone_and_stays_out_of_the_scenario(tmp_path, monkeypatch):
    async def unverified(_fault, _faults, _targets, inject):
        evidence = await inject()
        evidence.verified = False
        return evidence

    monkeypatch.setattr(Pause, "around_injection", unverified)
    lab = run_lab(tmp_path, [(1, inject("pause", "kv1")), (2, inject("kill", "kv2", 1)), (4, End())], **SMALL)
    assert outcomes(lab) == ["failed", "done", "done"]
    assert faults_of(lab.finished.history)[0].end_ns < 2 * SECOND
    assert [fault.kind for fault in saved(lab).faults] == ["kill"]
    assert any("pause" in warning for warning in lab.finished.results.warnings)
    assert (lab.finished.code, "pause" in lab.finished.results.verdicts[-1].note) == (ExitCode.UNKNOWN, True)


@pytest.mark.long
def test_a_wait_is_answered_by_its_state_its_limit_or_the_end(tmp_path):
    left = {"state": "leaders-left", "on": "most-leaders"}
    script = [
        (1, WaitFor(wait={**left, "limit": "1s"})),
        (3, WaitFor(wait=left)),
        (4, inject("kill", "most-leaders")),
        (14, WaitFor(wait=left)),
        (15, End()),
    ]
    lab = run_lab(tmp_path, script, **SMALL)
    assert outcomes(lab) == ["failed", "done", "done", "failed", "done"]
    assert (lab.finished.code, "leaders-left" in lab.finished.results.verdicts[-1].note) == (ExitCode.UNKNOWN, True)


@pytest.mark.long
def test_the_time_limit_ends_a_lab_after_its_faults(tmp_path):
    script = [(1, inject("kill", "kv1")), (1, inject("pause", "pd3", 600)), (9, inject("pause", "kv2"))]
    lab = run_lab(tmp_path, script, time_limit=12, **SMALL)
    assert outcomes(lab) == ["done", "done", "refused"]
    assert_sound(lab, ["kill", "pause"])
    assert ({fault.stop for fault in saved(lab).faults}, saved(lab).time_limit_s) == ({9 * SECOND}, 12)


@pytest.mark.long
def test_the_first_signal_ends_a_lab_in_order_and_the_second_interrupts_it(tmp_path):
    def press():
        os.kill(os.getpid(), signal.SIGINT)

    script = [(1, inject("kill", "kv1")), (5, press)]
    lab = run_lab(tmp_path, script, **SMALL)
    assert_sound(lab, ["kill"])
    assert (lab.finished.got_signal, saved(lab).time_limit_s < 20) == (False, True)
    assert run_lab(tmp_path, [*script, (7, press)], **SMALL).finished.code == ExitCode.INTERRUPTED


@pytest.mark.long
def test_notes_stay_text_in_the_record_the_scenario_and_the_snapshot(tmp_path):
    seen, clock = [], VirtualClock()
    script = [
        (1, WriteNote(text='<b>"a"</b>\nseed = 9\x00')),
        (2, SetRate(rate=6)),
        (2, inject("kill", "kv1", 20)),
        (2, inject("pause", "pd1")),
        (3, lambda: clock.sleep(1)),
        (4, lambda: seen.append(read_snapshot(tmp_path / "payments" / "latest"))),
        (5, End()),
    ]
    lab = run_lab(tmp_path, script, clock=clock, **SMALL)
    first, note, change = LAB.read(lab.finished.folder)
    assert (first, type(note), type(change), change.rate) == (Rate(0, 4), Note, Rate, 6)
    assert note.text.startswith('<b>"a"</b> seed = 9')
    assert (saved(lab).seed, note.text in lab.finished.folder.scenario.read_text()) == (1, True)
    assert [mark.text for mark in seen[0].marks if mark.kind == "note"] == [note.text]
    assert [fault.until and round(fault.until) for fault in seen[0].faults] == [22, None]


def test_the_simulation_keeps_its_speed_and_does_not_race_after_a_stall(tmp_path):
    seen, clock = [], VirtualClock()

    def look():
        seen.append(clock.now_s)

    script = [(1, look), (3, look), (3, lambda: clock.sleep(60)), (5, look), (5, End())]
    run_lab(tmp_path, script, clock=clock, speed=2, **SMALL)
    assert [seen[1] - seen[0], seen[2] - seen[1]] == pytest.approx([1, 61], abs=0.25)


def test_the_menu_follows_from_the_faults(tmp_path, monkeypatch):
    monkeypatch.setattr(Pause, "parameters", (*FAULTS["rolling-restart"].parameters, *FAULTS["shuffle"].parameters))
    order = inject("pause", "kv1", 1, move_leaders="true", what="")
    lab = run_lab(tmp_path, [(1, order), (4, End())], nemesis="clock", **SMALL)
    forms = {form.kind: form for form in lab.menu.forms}
    assert list(forms) == list(FAULTS)
    assert [(field.name, field.default, len(field.choices)) for field in forms["pause"].fields] == [
        ("move_leaders", "", 2),
        ("what", "leader", 3),
    ]
    assert saved(lab).faults[0].plan == {"on": "kv1", "move_leaders": True, "what": "leader"}
    assert {kind for kind, form in forms.items() if form.on_link} == {"partition", "network", "delay"}
    assert [forms[kind].roles for kind in ("kill", "setting-change", "split")] == [["pd", "kv"], ["kv"], []]
    assert not forms["clock-drift"].why_not
    fields = [field for form in forms.values() for field in form.fields]
    assert not [field for field in fields if "_" in field.label or str(LARGEST) in field.hint]
    assert_sound(lab, ["pause"])  # a nemesis that the command has named need not be ordered


@pytest.mark.long
def test_the_clients_can_be_cut_off_with_the_defaults_of_the_form(tmp_path):
    assert_sound(run_lab(tmp_path, [(1, inject("partition", "clients", 1)), (4, End())], **SMALL), ["partition"])


JSON = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats() | st.sampled_from(["", "kv1", "clients", "all", "3s", "x"]),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.just("state"), inner),
    max_leaves=3,
)
KEYS = ["on", "to", "for", "nodes", "key", "shape", "direction", "delay_ms", "offsets_ms", "zone"]
KINDS = ["kill", "partition", "network", "delay", "clock-skew", "leader-transfer", "zone-loss"]
TABLES = st.fixed_dictionaries({"kind": st.sampled_from(KINDS)}, optional=dict.fromkeys(KEYS, JSON))


@pytest.mark.long
@settings(max_examples=examples(12), deadline=None)
@given(st.lists(TABLES, min_size=20, max_size=20))
def test_any_table_gets_an_answer_and_the_scenario_stays_readable(tmp_path_factory, tables):
    script = [*((3, Inject({"on": "kv1", **table})) for table in tables), (5, End())]
    lab = run_lab(tmp_path_factory.mktemp("lab"), script, zones="a,b,c", **SMALL)
    assert not lab.finished.failure
    assert not [answer for answer in lab.answers if "cannot read" in answer.text]
    assert len(saved(lab).faults) == outcomes(lab)[:-1].count("done")
