"""Each step of the readers in ``harness/stored/`` brings a real file of a release up to date."""

import gzip
import json

import msgspec
import pytest

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.harness.campaigns.tally import write_tally
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.explore.rounds.corpus import Corpus
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.explore.simulated.tally import SimulatedTally
from quorumquake.harness.fuzz.tally import FuzzTally
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.stored.drill import DRILL_FILE
from quorumquake.harness.stored.exits import read_exits
from quorumquake.harness.stored.fuzz import FUZZ_FILE
from quorumquake.harness.stored.results import RESULTS_FILE
from quorumquake.harness.stored.spec import SPEC_FILE, spec_content
from quorumquake.harness.stored.tallies import TALLY_FILE
from quorumquake.reports.drill.result import DrillResult
from quorumquake.reports.fuzz.result import FuzzResult
from tests.compat.conftest import HERE, call

TALLIES = ["61a251f0/search/tally.json", "fb8234cf/tally.json", "da7d94c7/search/tally.json", "36b23853/tally.json"]
SECRET = "open-sesame"


def stored(name):
    """Return the content of a file below ``files``, which may be compressed."""
    file = HERE / "files" / name
    return json.loads(
        file.read_bytes() if file.exists() else gzip.decompress(file.with_suffix(".json.gz").read_bytes())
    )


@pytest.fixture
def read(tmp_path):
    def through(kind, content, type_):
        (tmp_path / "file.json").write_text(json.dumps(content))
        return kind.read(tmp_path / "file.json", type_)

    return through


def test_the_mode_of_the_bank_becomes_locks():
    folder = RunFolder(HERE / "runs/5c397c9/bank/20261224T115030Z-seed1")
    spec, command = read_spec(folder), spec_content(folder)["command"]
    assert (spec.locks, "mode" in spec.workload_options) == ("mixed", False)
    assert ("--locks mixed" in command, "mode=" in command) == (True, False)


@pytest.mark.parametrize(("choice", "loads"), [("kept", True), ("dropped", False)])
def test_the_words_on_debug_information_become_a_field(choice, loads):
    spec = stored("da7d94c7/panic/spec.json")
    spec["description"]["debug_info"] = f"1.9 GB for each store, {choice}"
    assert SPEC_FILE.upgrade(spec)["description"]["loads_debug_info"] is loads


def test_the_words_on_a_full_machine_become_a_field(tmp_path):
    reasons = ["the machine has 3 MB left for kv1.img", "3 of 900 MB are free, and the reserve is 100 MB"]
    crash = stored("da7d94c7/panic/exits.json")[0]
    (tmp_path / "exits.json").write_text(json.dumps([crash | {"cause": "full", "lines": [text]} for text in reasons]))
    assert [entry.machine_is_full for entry in read_exits(tmp_path / "exits.json")] == [True, False]


def test_an_older_run_only_reports_rules_and_leaks():
    assert read_spec(RunFolder(HERE / "runs/5c397c9/bank/20261224T115030Z-seed1")).only_reports


def test_the_crash_of_a_run_gets_its_facts(read):
    crash = read(RESULTS_FILE, stored("da7d94c7/panic/results.json"), Results).anomalies()[0]
    assert (crash.about.node, crash.about.place.rpartition("/")[2]) == ("kv2", "peer.rs:3655")


def test_a_note_loses_its_query(read):
    content = stored("da7d94c7/sound/results.json")
    content["verdicts"][0]["note"] = f"GET /pay?key={SECRET} failed"
    assert SECRET not in read(RESULTS_FILE, content, Results).verdicts[0].note


def test_an_incident_gets_a_sentence_on_its_run(read):
    content = stored("../runs/fb8234cf/weak-reads/20270102T000000Z-seed3104232630/results.json")
    definition = ANOMALIES["server-crash"].sentence
    assert content["incidents"][0]["sentence"] == definition
    incident = read(RESULTS_FILE, content, Results).incidents[0]
    assert ("crashed at" in incident.sentence, incident.details[0]) == (True, definition)


def test_a_report_leaves_older_results_as_they_are(files):
    folder = RunFolder(files / "runs/1e0c9c4/append" / next((HERE / "runs/1e0c9c4/append").glob("*-seed2")).name)
    content = json.loads(folder.results.read_text())
    content.pop("incidents", None)  # another test may have checked it again
    folder.results.write_text(before := json.dumps(content))
    assert call("report", folder.path).code == 0
    assert folder.results.read_text() == before


def test_each_run_of_an_older_drill_gets_its_own_permitted_loss():
    one, two = (f"{number} transfers lost, which TiKV permits after this disaster" for number in (1, 2))
    repeats = [{"assumed": [two, one], "further": [{"assumed": [two]}]}, {"assumed": ["no final read"]}]
    first, second = DRILL_FILE.upgrade({"repeats": repeats})["repeats"]
    assert [run["permitted_loss"] for run in (first, *first["further"], second)] == [one, two, ""]


@pytest.mark.parametrize(
    ("sentence", "are_suspects"),
    [
        ("kv1 answered 2 reads with outdated values.", False),
        ("2 reads returned outdated values; kv1 took part in each.", True),
    ],
)
def test_an_older_incident_names_its_stores(read, sentence, are_suspects):
    (incident,) = read(RESULTS_FILE, {"incidents": [{"kind": "stale-reads", "sentence": sentence}]}, Results).incidents
    assert msgspec.structs.astuple(incident.named) == (["kv1"], are_suspects, "2 reads returned outdated values.")


def test_older_sentences_become_fields(read):
    verdict = {"checker": "coverage", "valid": "unknown", "note": "9 successful operations in the main phase"}
    content = {"failure": "the run gave up its final reads after 9 s", "verdicts": [verdict]}
    content["warnings"] = ["The history has changed since the run recorded it."]
    results = read(RESULTS_FILE, content, Results)
    assert (results.stopped_early, results.history_changed, results.doubts()) == (True, True, ("few-operations",))


def test_an_older_round_with_too_few_operations_gets_its_doubt(read):
    content = stored("36b23853/tally.json")
    summary = "coverage: 9 successful operations in the main phase"
    content["rounds"][0]["findings"] = [{"name": "unknown", "signature": "coverage", "summary": summary}]
    content["rounds"][0].pop("symptoms", None)
    assert read(TALLY_FILE, content, RoundsTally).rounds[0].findings[0].doubts == ("few-operations",)


def test_the_crash_of_a_program_gets_its_facts(read):
    result = read(FUZZ_FILE, stored("61a251f0/fuzz-crash/fuzz.json"), FuzzResult)
    places = {facts.place for facts in (result.findings[0].violation.facts, *result.crash_facts)}
    assert places == {"src/storage/mvcc/reader/reader.rs:237"}


@pytest.mark.parametrize("former_rule", ["", "feed-wrong-write"])
def test_a_former_rule_marks_a_missing_prewrite(read, former_rule):
    content = stored("da7d94c7/no-prewrite/fuzz.json") | {"has_facts": True}
    content["findings"][0]["violation"] |= {"rule": "feed-missing-write", "former_rule": former_rule}  # as in 0.6.0
    assert ("feed-wrong-write" in read(FUZZ_FILE, content, FuzzResult).findings[0].names) == bool(former_rule)


def test_the_result_in_a_tally_takes_the_steps_of_its_own_file(read):
    content = stored("da7d94c7/lockstep/tally.json") | {"result": stored("61a251f0/fuzz-crash/fuzz.json"), "forms": []}
    assert read(TALLY_FILE, content, FuzzTally).result == read(FUZZ_FILE, content["result"], FuzzResult)


def test_the_command_of_a_simulated_finding_loses_its_credentials(read):
    content = stored("36b23853/simulated-tally.json")
    (finding,) = content["summary"]["findings"]
    command = finding["command"]
    finding["command"] += f" --workload-opt password={SECRET}"
    tally = read(TALLY_FILE, content, SimulatedTally)
    assert tally.summary.findings[0].command.startswith(command)
    assert SECRET not in tally.summary.findings[0].command
    assert tally.given == content["given"]


def test_rounds_get_their_sorts_and_the_tally_counts_them(read):
    content = stored("fb8234cf/tally.json")
    tally = read(TALLY_FILE, content, RoundsTally)
    sorts = {ended.number: ended.recipe.sort for ended in tally.rounds}
    assert (sorts[5], sorts[6], sorts[12]) == ("guided", "programs", "outage")
    assert tally.sorts_drawn == {"bank": 5, "follow-up": 0, "outage": 5, "guided": 9}
    assert tally.themes == {"outage": tuple(content["outages"])}


def test_crashes_get_the_signatures_of_their_panics(read):
    tally = read(TALLY_FILE, stored("61a251f0/search/tally.json"), RoundsTally)
    (crash,) = next(ended.findings for ended in tally.rounds if ended.number == 3)
    assert ("reader.rs:237" in crash.signature, "in program" in crash.signature) == (True, False)


@pytest.mark.parametrize(
    ("signature", "is_forgiven"),
    [(None, False), ("coverage coverage: * successful", True), ("coverage servers coverage: * successful", False)],
)
def test_an_unknown_round_is_forgiven_only_too_few_operations(read, signature, is_forgiven):
    content = stored("61a251f0/search/tally.json")
    content["rounds"] = [ended for ended in content["rounds"] if ended["number"] == 4]
    (finding,) = content["rounds"][0]["symptoms"]
    finding["signature"] = signature or finding["signature"]
    assert read(TALLY_FILE, content, RoundsTally).rounds[0].is_suspicious != is_forgiven


@pytest.mark.parametrize("name", TALLIES)
def test_rounds_keep_their_themes_and_findings_and_take_no_step_twice(read, tmp_path, name):
    content = stored(name)
    tally = read(TALLY_FILE, content, RoundsTally)
    for before, ended in zip(content["rounds"], tally.rounds, strict=True):
        assert ended.recipe.theme == before["recipe"]["focus"]
        assert [finding.summary for finding in ended.findings] == [finding["summary"] for finding in before["symptoms"]]
        assert ended.is_first_on_machine == before.get("is_first_on_machine", ended.number == 1)
    tally.given.pop("version")  # a step would add it
    write_tally(tmp_path, tally)
    assert msgspec.json.encode(TALLY_FILE.read(tmp_path / "tally.json", RoundsTally)) == msgspec.json.encode(tally)


@pytest.mark.parametrize("name", TALLIES[2:])
def test_the_rounds_of_a_corpus_take_the_steps_of_a_tally(read, tmp_path, name):
    content = stored(name)
    (tmp_path / "old.states.json").write_text(json.dumps({"rounds": content["rounds"], "schema_version": 1}))
    recipes = [ended.recipe for ended in read(TALLY_FILE, content, RoundsTally).rounds]
    assert [ended.recipe for ended in Corpus(tmp_path).rounds] == recipes


def test_a_search_that_named_no_release_stays_on_the_default_of_its_time(read):
    content = stored("fb8234cf/tally.json")
    del content["given"]["version"]
    assert read(TALLY_FILE, content, RoundsTally).given["version"] == "v8.5.4"


@pytest.mark.parametrize(
    "damage", [{"rounds": 3}, {"rounds": [3]}, {"rounds": [{}]}, {"given": []}, {"schema_version": "1"}]
)
def test_a_tally_that_a_step_cannot_read_is_damaged(read, damage):
    with pytest.raises(UsageError, match="is not the tally of a search"):
        read(TALLY_FILE, stored("fb8234cf/tally.json") | damage, RoundsTally)


def test_a_drill_gets_its_parts_and_loses_the_credentials_of_its_driver(read):
    content = stored("36b23853/drill.json")
    content["settings"]["--driver"] = f"./driver --token {SECRET}"
    drill = read(DRILL_FILE, content, DrillResult)
    assert drill.parts == [["store-dies", "zone-lost"], ["majority-lost"]]
    assert SECRET not in drill.settings["--driver"]


@pytest.mark.parametrize("top", ["# Repeat this run: quorumquake run --scenario FILE", 'recorded = { by = "0.7.0" }'])
def test_a_saved_scenario_keeps_its_links_and_loses_its_idle_faults(tmp_path, top):
    delay = '{ at = "1s", for = "2s", kind = "delay", on = "pds", direction = "both" }'
    idle = '{ at = "1s", for = "2s", kind = "network", on = "kv1", loss_ppm = 0, delay_ms = 0 }'
    (tmp_path / "old.toml").write_text(f"{top}\nscenario = 1\nwaits = false\nfaults = [{delay}, {idle}]\n")
    (fault,) = read_scenario(tmp_path / "old.toml", {}).spec.faults or ()
    assert fault.plan["to"] == "others"


@pytest.mark.parametrize(("newer", "side"), [({}, "others"), ({"keeps_targets": False}, None)])
def test_the_faults_of_an_older_spec_keep_their_links(newer, side):
    spec = SPEC_FILE.upgrade({"rows": [{"faults": [{"plan": {"direction": "both"}}]}], **newer})
    assert spec["rows"][0]["faults"][0]["plan"].get("to") == side


def test_a_remark_on_a_slow_harness_becomes_a_flag(read):
    content = stored("9445bb34/drill/payments/20270109T134952Z-seed5/results.json")
    assert not table_of(read(RESULTS_FILE, content, Results)).rows[0].is_harness_limit
    row = next(verdict for verdict in content["verdicts"] if verdict["checker"] == "drill")["details"]["table"]["rows"][
        0
    ]
    row["remarks"] = ["The harness was a limit: 40 payments began late or never, although clients were free."]
    assert table_of(read(RESULTS_FILE, content, Results)).rows[0].is_harness_limit
