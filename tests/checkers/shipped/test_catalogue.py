"""The list of shipped findings, and the versions on which a match is new."""

import pytest
from msgspec.structs import replace

from quorumquake.checkers.anomalies import anomaly_names
from quorumquake.harness.core.known import UNRELEASED
from quorumquake.harness.records.shipped import shipped_findings

FINDING = shipped_findings()["late-lock-panic"]
RELEASES = ("v7.5.8", "v8.5.6")
COMMIT = ("v2.0.8-0.20260901000000-0123456789ab",)


@pytest.mark.parametrize(
    ("fixed_in", "versions", "is_known"),
    [
        ((), ["9.9.9"], True),
        ((), [""], True),
        (RELEASES, ["8.5.4", "v8.5.5"], True),
        (RELEASES, ["7.5.7"], True),
        (RELEASES, ["8.1.2"], True),  # this line never got the fix
        (RELEASES, ["8.5.6"], False),
        (RELEASES, ["8.5.10+build"], False),
        (RELEASES, ["7.5.8"], False),
        (RELEASES, ["8.5.4", "8.5.6"], False),  # during an upgrade
        (RELEASES, ["9.0.0-beta.2"], False),
        (("v9.0.0",), ["9.0.0-beta.2"], False),
        (RELEASES, ["master"], False),
        (RELEASES, [""], False),
        (RELEASES, [], False),
        (COMMIT, ["2.0.8-0.20260803075849-c3b50791b9fb"], True),
        (COMMIT, ["2.0.8-0.20260901000000-0123456789ab"], False),
        (COMMIT, ["2.0.8"], False),
        (COMMIT, ["2.0.7"], True),
    ],
)
def test_a_match_is_known_only_if_the_version_certainly_lacks_the_fix(fixed_in, versions, is_known):
    label = replace(FINDING, fixed_in=fixed_in).match(versions)
    assert label.relation == ("matches" if is_known else "regression")
    assert ("regression" in label.sentence) != is_known


@pytest.mark.parametrize("finding", shipped_findings().values(), ids=shipped_findings())
def test_an_entry_is_complete(finding):
    sentence = finding.resemblance().sentence
    assert all(words in sentence for words in (finding.title, finding.report or finding.section, *finding.seen))
    assert set(finding.symptom.anomalies if finding.symptom else ()) <= set(anomaly_names())
    for fix in (*finding.since, *finding.fixed_in):  # it must be readable as a version
        assert replace(finding, since=(), fixed_in=(fix,)).affects("0.0.0")


@pytest.mark.parametrize("version", ["8.5.8", "8.5.9", "9.0.0-beta.2", "master"])
def test_an_unreleased_fix_is_named_and_changes_no_verdict(version):
    label = replace(FINDING, fixed_on=("release-8.5",)).match([version])
    assert label.relation == "matches"
    assert "release-8.5" in label.sentence
    assert UNRELEASED in label.brief


SUPPORTED = [
    f"v{line}.{patch}"
    for line, patches in {"7.5": 8, "7.6": 1, "8.0": 1, "8.1": 3, "8.4": 1, "8.5": 8}.items()
    for patch in range(patches)
]


@pytest.mark.parametrize(
    ("name", "spans"),
    [
        ("read-index-panic", ["7.5.5 7.5.7", "8.1.2 8.1.2", "8.5.0 8.5.7"]),
        ("full-disk-snapshot-panic", ["7.5.0 8.5.7"]),
        ("skipped-one-phase-lock", ["7.5.0 7.5.5", "7.6.0 8.5.1"]),
        ("unpersisted-apply-panic", ["8.1.0 8.5.1"]),
        ("safe-ts-of-destroyed-peer", []),
    ],
)
def test_the_releases_of_a_bug_are_those_whose_source_has_it(name, spans):
    finding = shipped_findings()[name]
    having = [tag for tag in SUPPORTED if any(span[:5] <= tag[1:] <= span[6:] for span in spans)]
    assert list(filter(finding.affects, SUPPORTED)) == having
    assert [tag for tag in SUPPORTED if not finding.spares(tag)] == having


@pytest.mark.parametrize("version", ["", "nightly", "8.5.2-alpha"])
def test_an_unclear_version_neither_has_nor_lacks_a_fixed_bug(version):
    finding = shipped_findings()["unpersisted-apply-panic"]
    assert not finding.affects(version)
    assert not finding.spares(version)


def test_during_an_upgrade_one_release_with_the_bug_is_enough_for_a_resemblance():
    finding = shipped_findings()["unpersisted-apply-panic"]
    assert finding.resemblance(["8.5.1", "v8.5.4"])
    assert finding.resemblance(["7.5.7", "v8.5.4"]) is None
