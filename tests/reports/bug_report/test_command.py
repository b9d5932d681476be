"""``bug-report``: what it must leave out, GitHub's limits, and text that must stay text."""

import json
import random
import zipfile

import pytest
from markdown_it import MarkdownIt

from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.credentials import without_secrets
from quorumquake.harness.history.mvcc_records import Capture, KeyRecords, Region
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.reports.bug_report.archive import PackedRun, pack_run
from quorumquake.reports.bug_report.markdown import ISSUE_BYTES, IssueFacts, issue_text
from quorumquake.reports.shrink.result import ShrinkResult, TriedVariant
from quorumquake.reports.shrink.scripts import ShrunkScript, ShrunkScripts
from quorumquake.reports.story.model import (
    Crash,
    Step,
    Story,
    StoryFault,
    StoryLine,
    StoryTxn,
    VersionRow,
    VersionTable,
)
from quorumquake.reports.words.verdicts import leading_anomaly
from tests.support.relabelled_runs import USERS_CLUSTER, edit_json, invalid_run_on_users_cluster

PEM = ["-----BEGIN EC PRIVATE KEY-----", "private-bytes", "-----END EC PRIVATE KEY-----"]
DETAILS = {f"foreign-{what}" for what in ("log", "client", "panic", "bound", "setting", "error", "output", "warning")}


def bug_report(folder, *words):
    return guarded(lambda: invoke(["bug-report", str(folder.path), *words]))


def published(folder):
    """Return the text, and the files of the archive by name."""
    with zipfile.ZipFile(folder.path / "bug-report.zip") as archive:
        files = {name.removeprefix("run/"): archive.read(name).decode() for name in archive.namelist()}
    return (folder.path / "bug-report.md").read_text(), files


def shrunk_to(kinds, scenario):
    variant = TriedVariant(kinds, {}, 1, 1, 5, 4, ["private-folder"])
    return ShrinkResult("foreign-panic", variant, [variant], {}, scenario, "--driver private-program", 1)


def plant_markers(folder, outside):
    """Put ``private-`` where nobody may see it, and ``foreign-`` where only the user may allow that."""
    folder.write_origin(0)
    lines = ["foreign-log password=private-word", *PEM]
    (folder.logs / "kv1.log").write_text("".join(f"1970-01-01T00:00:01.000000000Z [WARN] {line}\n" for line in lines))
    folder.clients.write_text("foreign-client https://me:private-word@host\n")
    for file in (outside, folder.report, folder.journal, folder.path / "client.key"):
        file.write_text("private-file")
    (folder.logs / "kv2.log").symlink_to(outside)
    folder.write_json(folder.exits, [ServerExit(1, "kv1", 1, "crash", ["foreign-panic", *PEM])])
    key = KeyRecords(b"qq/1", region=Region(1, 1, 1, end_key="foreign-bound"))
    folder.write_json(folder.records, [Capture("after-check", 1, keys=[key])])
    folder.scenario.write_text('key = "private-key.pem"\ndriver = "private-program"\n')
    folder.write_json(folder.path / "shrunk.json", shrunk_to(["kill"], folder.scenario.read_text()))
    settings = {"settings": {"tikv": ["foreign-setting = 1", 'secret-access-key = "private-word"']}}
    edit_json(folder.spec, description=USERS_CLUSTER["description"] | settings, driver="private-program")

    crash = {"name": "server-crash", "ops": [], "explanation": "foreign-panic"}
    servers = {"checker": "servers", "valid": False, "anomalies": [crash]}
    servers["details"] = {"exits": json.loads(folder.exits.read_text())}
    verdicts = json.loads(folder.results.read_text())["verdicts"]
    edit_json(folder.results, verdicts=[*verdicts, servers], warnings=["foreign-warning"])
    ops = [json.loads(line) for line in folder.history.read_text().splitlines()]
    next(op for op in ops if op["type"] == "ok" and op["f"] == "read")["error"] = ["unavailable", "foreign-error"]
    next(op for op in ops if "evidence" in op["value"])["value"]["evidence"]["measured"]["said"] = "foreign-output"
    folder.history.write_text("".join(json.dumps(op) + "\n" for op in ops))


@pytest.mark.long
@pytest.mark.parametrize(("words", "details"), [([], set()), (["--with-cluster-details"], DETAILS)])
def test_secrets_always_stay_out_and_a_users_cluster_unless_asked(copy_of_invalid_run, tmp_path, words, details):
    folder = copy_of_invalid_run(tmp_path / "run")
    plant_markers(folder, tmp_path / "outside")
    assert bug_report(folder, *words) == 0
    text, files = published(folder)
    everything = "\n".join([text, *files.values()])
    assert "private-" not in everything
    assert {marker for marker in DETAILS if marker in everything} == details
    assert {"report.html", "history.jsonl", "records.json", "shrunk.toml"} <= set(files)
    assert all(name in text for name in [*files, "TiKV 8.1.2", "4 of 5", "quorumquake run bank"])

    with zipfile.ZipFile(folder.path / "bug-report.zip") as archive:
        archive.extractall(tmp_path / "received")
    assert guarded(lambda: invoke(["check", str(tmp_path / "received" / "run")])) == 1


@pytest.mark.long
def test_the_sql_of_its_finding_is_in_the_text_and_all_sql_in_the_archive(copy_of_invalid_run, tmp_path):
    folder = copy_of_invalid_run(tmp_path / "run")
    name = leading_anomaly(read_results(folder)).name
    scripts = [ShrunkScript("other", ["/* a */ DO 1;"]), ShrunkScript(name, ["/* a */ DO 2;"], 9, 5, 4)]
    result = ShrunkScripts(scripts, 1)
    folder.write_json(folder.path / "scripts.json", result)
    assert bug_report(folder, "--with-cluster-details") == 0
    text, files = published(folder)
    assert ["DO 1;" in text, "DO 2;" in text, "4 of 5" in text, f"play.sh {name}.sql" in text] == [
        False,
        True,
        True,
        True,
    ]
    assert result.files().items() <= files.items()

    folder.write_json(folder.path / "scripts.json", ShrunkScripts([ShrunkScript("../outside", ["DO 1;"])], 1))
    assert bug_report(folder, "--with-cluster-details") == 0
    assert not [*tmp_path.rglob("outside.sql"), *filter(lambda name: ".sql" in name, published(folder)[1])]


@pytest.mark.long
def test_a_long_run_gives_its_first_invalid_epochs(tmp_path):
    folder = invalid_run_on_users_cluster(tmp_path, epoch_size=100, time_limit=12).folder
    assert bug_report(folder) == 0
    text, files = published(folder)
    assert sum(name.endswith("/history.jsonl") for name in files) == 3
    assert "report.html" in files
    assert "start_ts" in text


def test_a_damaged_history_costs_only_its_part_and_a_run_without_a_finding_is_refused(copy_of_invalid_run, tmp_path):
    folder = copy_of_invalid_run(tmp_path / "run")
    folder.history.write_text("{\n")
    assert bug_report(folder) == 0
    assert "history.jsonl: it is damaged" in published(folder)[0]
    assert bug_report(folder, "--out", str(folder.spec)) == 4
    edit_json(folder.results, verdicts=[])
    assert bug_report(folder) == 2


@pytest.mark.parametrize(
    "text",
    [
        'password = "a \\" hunter2" kept',
        r'[config="{\"secret-access-key\":\"a hunter2\",\"kept\":1}"]',
        "[token=hunter2] kept",
        'client_secret: Some("a hunter2") kept',
        "tool --db-password hunter2 kept",
        "Authorization: Bearer hunter2 kept",
        "mysql://root:a@hunter2@kept/db",
        "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----\nkept",
        r"kept -----BEGIN RSA PRIVATE KEY-----\nhunter2",
    ],
)
def test_a_secret_goes_and_its_surroundings_stay(text):
    assert "hunter2" not in without_secrets(text)
    assert "kept" in without_secrets(text)


@pytest.mark.long
def test_hostile_text_of_any_length_stays_in_code_blocks_and_within_the_limit():
    lines = ["@x #1 é", "````", "`" * 9, "\n````\n@x", "</details>@x"] * 300
    story = Story(0, "@x", "@x", observed=lines, inferred=lines, missing=lines, crash=Crash("@x", "@x", lines))
    story.transactions = [StoryTxn(0, line, "", "", "", 0, 0) for line in lines]
    story.steps = [Step(0, line, "") for line in lines]
    story.versions = [VersionTable("@x", [VersionRow("put", 5, 7, "T1", ["kv1"], "@x", ["kv2"])], lines)]
    story.touching = [StoryFault("", line) for line in lines]
    story.logs = [StoryLine(0, "", line) for line in lines]
    facts = IssueFacts(lines, lines, "".join(lines), lines, shrunk_to(lines, ""), lines, lines, hides_cluster=True)
    facts = facts._replace(title="@x" + "𝄞" * 500, known=lines, scenario="@x scenario\n" * 160, notes=["note " * 100])
    names = [f"@x{number}" for number in range(500)]
    text = issue_text(facts, story, PackedRun(b"", dict.fromkeys(names, 1), names), {})
    assert 0.9 * ISSUE_BYTES < len(text.encode()) < ISSUE_BYTES
    assert "put 5 7 T1 kv1, but not kv2 @x" in " ".join(text.split())
    tokens = MarkdownIt().parse(text)
    assert {token.type for token in tokens if "@x" in token.content} == {"fence"}
    assert sum(token.type == "heading_open" for token in tokens) == 7


def test_the_archive_skips_the_files_that_would_break_its_limit(tmp_path):
    noise = random.Random(0).randbytes(30_000)
    for name, content in {"a": noise, "b": noise, "c": bytes(500_000)}.items():
        (tmp_path / name).write_bytes(content)
    packed = pack_run(tmp_path, "abc", limit=50_000)
    assert (list(packed.sizes), packed.too_large) == (["a", "c"], ["b"])
    assert len(packed.content) <= 50_000
