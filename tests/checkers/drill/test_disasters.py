"""Each verdict on a disaster, on runs that were recorded on a real TiKV and then got planted errors."""

import csv
import re
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.pd.recovery import read_stages
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.reports.timeline.scene import Scene
from tests.checkers.drill.recorded_runs import Recorded

VALID = (True, [])
UNKNOWN = ("unknown", [])


@pytest.fixture
def recorded(tmp_path):
    return lambda name: Recorded(name, tmp_path, has_incidents=False)


def labels(run):
    return sorted(
        (anomaly.recognised.relation, anomaly.recognised.id)
        for anomaly in run.results.anomalies()
        if anomaly.recognised
    )


@pytest.mark.parametrize(
    ("name", "lost", "money", "down_s"),
    [("second-site", 0, 0, 17), ("sync", 0, 0, 38), ("flashback", 26, 1415, 34), ("restore", 45, 2319, 33)],
)
def test_a_sound_recovery_is_valid_and_its_losses_are_figures(recorded, name, lost, money, down_s):
    run = recorded(name)
    assert run.check() == VALID
    assert (run.row.lost.count, run.row.lost.money) == (lost, money)
    assert run.row.down.seconds.least <= down_s <= run.row.down.seconds.most < run.row.down.seconds.least + 7
    start, stop = (next(op["time"] for op in run.ops if op["f"] == f) for f in ("start-disaster", "stop-disaster"))
    assert run.row.lasted == pytest.approx((stop - start) / SECOND)


@pytest.mark.long
def test_the_csv_file_names_each_lost_torn_and_doubtful_transfer(recorded):
    run = recorded("flashback")
    torn = run.kept()[-1]
    lost = {transfer["value"]["id"] for transfer in run.missing()}
    run.lose(torn, ["to"])
    run.check()
    rows = list(csv.DictReader((run.folder / "reconciliation.csv").read_text().splitlines()))
    found = {
        kind: {int(row["transfer"]) for row in rows if row["finding"] == kind} for kind in ("lost", "torn", "in doubt")
    }
    in_doubt = {transfer["value"]["id"] for transfer in run.transfers("info")}
    assert found == {"lost": lost, "torn": {torn["value"]["id"]}, "in doubt": in_doubt}
    (row,) = (row for row in rows if row["finding"] == "torn")
    assert (row["debit"], row["credit"], int(row["amount"])) == ("found", "missing", torn["value"]["amount"])
    assert (run.row.aftermath.torn.count, run.row.aftermath.surplus) == (1, -torn["value"]["amount"])


@pytest.mark.long
def test_the_wait_for_the_recovery_counts_as_an_outage_of_the_run(recorded):
    run = recorded("flashback")
    run.check()
    outage = run.results.details_of("stats")["write_outage"]
    assert outage["end_ns"] - outage["begin_ns"] > 33 * SECOND


@pytest.mark.long
def test_the_timeline_has_the_states_of_pd(recorded):
    run = recorded("early-sync")
    run.check()
    states = Scene(run.history(), run.results, None).describe_states()
    assert [(round(begin / SECOND), round(end / SECOND), state) for begin, end, state in states] == [
        (0, 50, "sync"),
        (50, 54, "async_wait"),
        (54, 64, "async"),
        (64, 71, "sync_recover"),
        (71, 78, "sync"),
    ]


# The state sync.


@pytest.mark.long
@pytest.mark.parametrize(("place", "sides"), [(0, ["to"]), (-1, ["from", "to"])], ids=["in sync", "in async"])
def test_sync_covers_each_earlier_acknowledgement(recorded, place, sides):
    run = recorded("sync")
    in_async = next(entry["time"] for entry in run.of_type("state") if entry["state"] == "sync_recover")
    run.lose([transfer for transfer in run.kept() if transfer["time"] < in_async][place], sides)
    assert run.check() == (False, ["lost-in-sync"])
    assert labels(run) == [("resembles", "early-sync")]


@pytest.mark.long
def test_a_transfer_without_an_answer_may_be_whole_or_absent_but_not_torn(recorded):
    run = recorded("sync")
    doubtful = run.missing("info")[0]
    run.revive(doubtful, ["from"])
    assert run.check() == (False, ["lost-in-sync"])
    run.revive(doubtful, ["to"])
    assert run.check() == VALID


@pytest.mark.long
@pytest.mark.parametrize("doubt", ["async", "sync_recover", "no last look"])
def test_the_weaker_promise_counts_if_the_state_is_another_or_in_doubt(recorded, doubt):
    run = recorded("sync")
    run.lose(run.kept()[-1], ["to"])
    if doubt == "no last look":
        run.entries.remove(run.entry("state"))
    else:
        run.entry("state").update(state=doubt, number=999)
    assert run.check() == VALID
    assert run.row.lost.count == 1


@pytest.mark.long
def test_the_early_sync_is_recognised_by_its_cause(recorded):
    run = recorded("early-sync")
    assert run.check() == (False, ["lost-in-sync"])
    assert labels(run) == [("matches", "early-sync")]
    run.entry("struck")["gaps"]["33"] = 50  # TiKV allows less, so another bug has declared sync
    run.check()
    assert labels(run) == [("matches", "early-sync"), ("resembles", "early-sync")]


@pytest.mark.long
@pytest.mark.parametrize(("seen_after_s", "relations"), [(60, {"matches"}), (0, {"matches", "resembles"})])
def test_a_transfer_that_timed_out_in_sync_belongs_to_the_early_sync_unless_a_read_saw_it_then(
    recorded, seen_after_s, relations
):
    run = recorded("early-sync")  # PD leaves sync after 50 s
    late = next(transfer for transfer in run.transfers("fail") if 40 * SECOND < transfer["time"] < 46 * SECOND)
    late["type"] = "info"
    for op in (op for op in run.ops if op["f"] == "transfer" and op["value"]["id"] == late["value"]["id"]):
        op["process"] = 999  # which ends with that transfer
    reads = (op for op in run.ops if (op["type"], op["f"]) == ("ok", "read"))
    reader = next(op for op in reads if op["time"] > max(late["time"], seen_after_s * SECOND))
    account = late["value"]["from"]
    for op in (op for op in run.ops if op["f"] == "read" and op["value"]["id"] == reader["value"]["id"]):
        op["value"]["accounts"] = [account]
    reader["value"]["read"] = [[account, 999_999_999, 1, late["value"]["id"], 0]]
    run.check()
    assert {relation for relation, _ in labels(run)} == relations


@pytest.mark.long
def test_the_early_sync_does_not_excuse_the_loss_of_an_older_transfer(recorded):
    run = recorded("early-sync")
    run.lose(run.kept()[0])
    run.check()
    assert ("resembles", "early-sync") in labels(run)


def test_without_group_commit_both_promises_break(recorded):
    run = recorded("no-group-commit")
    assert run.check() == (False, ["acknowledged-without-second-site", "lost-in-sync"])
    assert ("matches", "early-sync") not in labels(run)


@pytest.mark.long
def test_acknowledgements_of_the_state_async_would_break_async_wait(recorded):
    run = recorded("second-site")
    for entry in run.of_type("state"):
        entry["state"] = "async_wait" if entry["state"] == "async" else entry["state"]
    assert run.check() == (False, ["acknowledged-without-second-site"])


@pytest.mark.long
def test_the_loss_of_the_second_site_permits_no_loss(recorded):
    run = recorded("second-site")
    run.lose(run.kept()[-1])
    assert "lost-transfer" in run.check()[1]


# A point of recovery.


@pytest.mark.parametrize(
    ("name", "plant"),
    [
        ("flashback", lambda run: run.lose(run.kept()[-1], ["from"])),
        ("flashback", lambda run: run.revive(run.missing()[0])),
        ("restore", lambda run: run.lose(run.kept()[-1])),
        ("restore", lambda run: run.revive(run.missing("info")[0])),
    ],
    ids=["torn", "too late", "lost", "too late, and in doubt"],
)
def test_the_bank_must_be_its_history_up_to_the_point(recorded, name, plant):
    run = recorded(name)
    plant(run)
    assert run.check() == (False, ["wrong-recovery-point"])


@pytest.mark.long
def test_an_empty_region_excuses_only_its_own_accounts(recorded):
    run = recorded("flashback")
    transfer = run.kept()[0]
    run.drop_account(transfer["value"]["from"])
    assert run.check() == (False, ["wrong-recovery-point"])
    run.entry("recovered")["unvouched"] = [transfer["value"]["from"]]
    assert run.check() == VALID
    run.lose(transfer, ["to"])
    assert run.check() == (False, ["wrong-recovery-point"])


@pytest.mark.long
def test_a_flashback_to_the_timestamp_of_pd_promises_nothing(recorded):
    run = recorded("flashback")
    run.lose(run.kept()[0], ["to"])
    run.entry("recovered")["origin"] = "pd"
    assert run.check() == VALID
    assert any("tore 1 payment" in remark for remark in run.row.remarks)


# What no loss excuses.


@pytest.mark.long
@pytest.mark.parametrize(
    ("plant", "anomaly"),
    [
        (lambda run: run.change_balance(1998, 5), "wrong-balance"),
        (lambda run: run.drop_account(1998), "missing-account"),
        (lambda run: run.pages[0]["evidence"].append([1998, 10**9, 0]), "unexpected-evidence"),
        (lambda run: run.revive(run.transfers("fail")[0]), "refused-but-executed"),
        (lambda run: run.lose(run.transfers(parity=1)[0]), "lost-transfer"),
        (lambda run: run.transfers()[50]["value"]["write"][0].__setitem__(1, 7), "wrong-arithmetic"),
    ],
)
def test_a_permitted_loss_excuses_nothing_else(recorded, plant, anomaly):
    run = recorded("flashback")
    plant(run)
    valid, names = run.check()
    assert (valid, anomaly in names) == (False, True)


@pytest.mark.long
def test_timestamps_may_repeat_only_those_that_the_second_site_could_not_know(recorded):
    run = recorded("sync")
    first_cut = next(entry["since"] for entry in run.of_type("apart") if entry["link"] == "cut")
    reads = [op for op in run.ops if op["f"] == "read" and op["type"] == "ok"]
    run.entry("recovered")["first_ts"] = next(op["value"]["ts"] for op in reads if op["time"] > first_cut)
    assert run.check() == VALID
    assert any("below the last timestamp" in remark for remark in run.row.remarks)
    run.entry("recovered")["first_ts"] = reads[10]["value"]["ts"]
    assert run.check() == (False, ["timestamps-went-back"])


@pytest.mark.parametrize(("is_of_servers", "verdict"), [(True, (False, ["recovery-failed"])), (False, UNKNOWN)])
def test_a_failed_step_is_an_anomaly_only_if_the_servers_caused_it(recorded, is_of_servers, verdict):
    run = recorded("flashback")
    run.entries.remove(run.entry("recovered"))
    run.entry("done").update(error="it has failed", is_broken_promise=is_of_servers)
    assert run.check() == verdict
    assert (run.row.state, run.row.aftermath.runbook[-1].error) == ("unknown", "it has failed")


@pytest.mark.parametrize("kind", ["struck", "recovered", "started"])
def test_a_record_with_a_gap_proves_nothing(recorded, kind):
    run = recorded("flashback")
    run.entries.remove(run.entry(kind))
    assert run.check() == UNKNOWN


def test_the_ranges_of_empty_regions_are_read_from_the_words_of_pd():
    actions = ['create region 7: id:7 start_key:"71FF" end_key:"72" region_epoch:{ conf_ver:1 }', "create region 9: ?"]
    stages = [{"info": "x", "actions": {"store 1": ["region 3 demotes peers { id:4 }", *actions]}}]
    found = read_stages([*stages, {"info": "Unsafe recovery Finished"}])
    assert (found.is_finished, found.emptied) == (True, [(b"\x71\xff", b"\x72"), (b"", b"")])
    assert read_stages([{"info": "Unsafe recovery Failed: Exceeds timeout"}]).has_failed


@pytest.mark.long
def test_the_report_is_a_runbook_and_only_new_accepts_the_early_sync(recorded):
    folder = str(recorded("early-sync").write())
    assert invoke(["check", folder]) == ExitCode.ANOMALY
    assert invoke(["check", folder, "--only-new"]) == ExitCode.VALID
    assert invoke(["report", folder]) == ExitCode.VALID
    page = Path(folder, "report.html").read_text()
    steps = re.findall(r">\d+\. (.+?) <span.+?(documented|our step)", page)
    assert {("Repair its metadata", "documented"), ("End DR Auto-Sync", "our step")} <= set(steps)
    assert "pd-recover --from-old-member" in page
    assert "sync_recover from -13, sync from -7." in page
