"""Each finding has a page that stands alone, and the links that released versions print still lead to it."""

import re
from pathlib import Path

import pytest

from quorumquake.harness.records.shipped import shipped_findings

ROOT = Path(__file__).resolve().parents[2]
INDEX = (ROOT / "docs/findings.md").read_text()
SEEN = {name: each for name, each in shipped_findings().items() if each.seen}
# The headings that docs/findings.md had in any release, with the finding of each. Never remove one.
RELEASED_ANCHORS = {
    "pd-never-starts-again-after-a-power-loss-soon-after-a-restart": "pd-manifest-lost",
    "client-go-reports-a-failure-for-a-pipelined-transaction-that-committed": "pipelined-false-failure",
    "client-go-reports-a-failure-for-a-commit-that-was-answered-with-stalecommand": "stale-command-false-failure",
    "seen-once-pd-without-a-leader-after-a-rolling-restart": "pd-without-leader",
    "client-go-repeats-raw-writes-and-denies-swaps-that-happened": "repeated-raw-write",
    "found-by-fuzz": "unlisted-check",
    "an-async-commit-fails-because-a-key-exists-and-commits": "unlisted-check",
    "a-repeated-shared-lock-says-that-an-existing-key-is-absent": "repeated-shared-lock",
    "a-reverse-scan-without-an-upper-bound-returns-nothing": "open-reverse-scan",
    "a-shared-lock-makes-a-committed-key-unreadable": "shared-lock-hides-commit",
    "a-late-leader-transfer-gives-stale-reads": "late-timeout-now",
    "the-change-feed-sends-a-stale-old-value": "feed-stale-old-value",
    "client-go-reports-a-wrong-commit-timestamp": "wrong-commit-ts",
    "a-late-lock-and-a-late-prewrite-make-tikv-panic": "late-lock-panic",
    "client-go-keeps-waiting-for-an-expired-lock": "lock-beside-async-commit",
    "client-rust": "rust-skips-keys",
    "a-commit-skips-keys-and-reports-success": "rust-skips-keys",
    "a-commit-fails-and-commits": "rust-false-failure",
    "an-async-commit-is-not-recovered": "rust-async-not-recovered",
    "a-lock-without-a-primary-stays": "rust-lock-without-primary",
    "a-pessimistic-transaction-loses-an-update": "rust-lost-update",
    "a-raw-scan-leaves-its-range": "rust-raw-scan",
    "postgresqls-serializable-level-misses-a-conflict": "postgres-missed-conflict",
    "unexplained-pd-without-a-leader-after-a-rolling-restart": "pd-without-leader",
    "the-safe-timestamp-passes-a-lock": "forgotten-lock",
    "pds-leader-stays-in-office-while-its-disk-hangs": "pd-leader-hangs",
    "a-request-for-the-safe-timestamp-of-a-range-makes-tikv-panic": "safe-ts-of-destroyed-peer",
    "a-follower-read-at-read-committed-makes-tikv-panic": "read-index-panic",
    "a-late-rollback-removes-a-newer-lock": "hidden-lock",
    "client-go-never-removes-a-late-lock-on-a-primary-key": "late-primary-lock",
    "seen-once-a-store-applies-no-snapshot-after-its-disk-was-full": "snapshot-stall-after-full-disk",
    "a-leader-with-a-full-disk-panics-over-a-snapshot": "full-disk-snapshot-panic",
}
# The options that name a build of the servers, and the words for that build under "Seen on".
BUILDS = {
    "--version v8.5.4": "v8.5.4",
    "--version v8.5.8": "v8.5.8",
    "--pd-image pd-a186e0cc --kv-image tikv-8e964719 --version master": "`8e964719`",
    "--pd-image quorumquake-standin/pd --kv-image quorumquake-standin/tikv --version dev": "stand-in",
}

each_finding = pytest.mark.parametrize("finding", SEEN.values(), ids=SEEN)


def page_of(finding):
    return (ROOT / f"docs/findings/{finding.id}.md").read_text()


def facts_of(finding):
    """The list at the top of a page, such as ``{"Owner": ...}``."""
    items = re.findall(r"^- \*\*(.+?):\*\* (.+(?:\n  .+)*)", page_of(finding), re.MULTILINE)
    return {name: " ".join(text.split()) for name, text in items}


def rows_with(anchor):
    return [row for row in INDEX.splitlines() if row.startswith("| ") and f'<a id="{anchor}"></a>' in row]


@pytest.mark.parametrize(("anchor", "name"), RELEASED_ANCHORS.items())
def test_a_released_anchor_leads_to_the_row_of_its_finding(anchor, name):
    (row,) = rows_with(anchor)
    assert f"](findings/{name}.md)" in row


def test_the_released_headings_without_a_row_remain():
    assert {"# Findings in real systems", "## Fixed bugs that older releases have"} <= set(INDEX.splitlines())


@each_finding
def test_each_command_names_a_build_on_which_we_saw_the_bug(finding):
    page = re.sub(r" \\\n +", " ", page_of(finding))
    commands = re.findall(r"^    quorumquake (?:run|fuzz|cluster up) .+", page, re.MULTILINE)
    assert commands or "No command" in page
    for command in commands:
        (build,) = (words for options, words in BUILDS.items() if command.endswith(options))
        assert build in facts_of(finding)["Seen on"]


@each_finding
def test_a_page_needs_no_other_page(finding):
    links = re.findall(r"\]\((.+?)\)", page_of(finding))
    assert [link for link in links if not link.startswith("https://")] == []


def test_the_commands_use_the_version_of_client_go_that_the_pages_name():
    module = (ROOT / "cluster/go/go.mod").read_text()
    (pinned,) = re.findall(r"github.com/tikv/client-go/v2 (\S+)", module)
    open_bugs = [each for each in SEEN.values() if each.component == "client-go" and not each.fixed_in]
    assert [each.id for each in open_bugs if pinned not in each.seen] == [], "try these with the new version"
