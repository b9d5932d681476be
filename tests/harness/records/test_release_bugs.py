"""Which listed bugs a build has, may have, or lacks."""

import pytest

from quorumquake.harness.records.release_bugs import Build, bug_list, known_bugs, newest_patch, only_in
from quorumquake.harness.records.shipped import numbers_of, shipped_findings

HAS, MAY_HAVE, LACKS = True, False, None
OF_854, OF_858, OTHER = (
    "4855bdccc64e7a8551d30ebbbd5be75a42929265",
    "a1fdd6a59bb9c8a282c15677e1894501a52425cf",
    "784eac0aff",
)


def standing(build, name):
    """Return whether a build has the bug with this issue or title."""
    bugs = [bug for bug in known_bugs([build]) if bug.link.endswith(f"/{name}") or bug.title == name]
    return bugs[0].is_certain if bugs else LACKS


def test_exactly_these_releases_have_the_bug_of_ingests():
    having = [release for release in bug_list().commits["TiKV"] if standing(Build("TiKV", release), 19891) is not LACKS]
    assert having == ["v7.5.7", "v8.5.3", "v8.5.4", "v8.5.5", "v8.5.6", "v8.5.7"]


BUILDS = {
    "by its commit": (Build("TiKV", "8.5.4", (OF_854,), "prod"), HAS),
    "by its published image": (Build("TiKV", "8.5.4", (OTHER,), "v8.5.4", is_published=True), HAS),
    "hotfix by its commit": (Build("TiKV", "8.5.4", (OTHER,)), MAY_HAVE),
    "hotfix under the tag of a release": (Build("TiKV", "8.5.4", (OTHER,), "v8.5.4"), MAY_HAVE),
    "hotfix by its tag": (Build("TiKV", "8.5.4", tag="v8.5.4-20260812-784eac0", is_published=True), MAY_HAVE),
    "one store has a hotfix": (Build("TiKV", "8.5.4", (OF_854, OTHER)), MAY_HAVE),
    "own build": (Build("TiKV", "8.5.4", (OF_854,), is_own=True), MAY_HAVE),
    "own build with the fix": (Build("TiKV", "8.5.8", (OF_858,), is_own=True), LACKS),
    "hotfix with the fix": (Build("TiKV", "8.5.8", (OTHER,), "v8.5.8-20270101-784eac0"), LACKS),
    "branch before the release": (Build("TiKV", "8.5.8", (OTHER,)), MAY_HAVE),
    "later patch": (Build("TiKV", "8.5.9"), LACKS),
    "nightly": (Build("TiKV", "9.0.0-beta.2"), MAY_HAVE),
    "no version": (Build("TiKV", ""), MAY_HAVE),
    "PD": (Build("PD", "v8.5.4"), LACKS),
}


@pytest.mark.parametrize(("build", "expected"), BUILDS.values(), ids=BUILDS)
def test_only_a_release_certainly_has_a_bug(build, expected):
    assert standing(build, 19891) is expected


@pytest.mark.parametrize(
    ("version", "issue", "expected"),
    [
        ("8.5.2", 18434, MAY_HAVE),  # its first release is unknown
        ("8.5.0", 17916, LACKS),
        ("7.5.8", 18671, LACKS),
        ("8.1.2", 18117, HAS),  # its line never got the fix
        ("9.0.0-beta.2", 16809, LACKS),
        ("8.3.0", 18117, MAY_HAVE),  # the list does not cover that line
    ],
)
def test_the_lines_of_releases(version, issue, expected):
    assert standing(Build("TiKV", version), issue) is expected


@pytest.mark.parametrize(
    ("version", "finding", "expected"),
    [
        ("8.5.4", "late-timeout-now", HAS),
        ("8.5.7", "late-timeout-now", HAS),
        ("8.5.3", "late-timeout-now", MAY_HAVE),
        ("8.5.9", "late-timeout-now", MAY_HAVE),
        ("8.1.2", "read-index-panic", HAS),
        ("8.1.1", "read-index-panic", LACKS),
        ("8.5.8", "open-reverse-scan", LACKS),  # of client-go
    ],
)
def test_open_findings(version, finding, expected):
    assert standing(Build("TiKV", version), shipped_findings()[finding].title) is expected


def test_the_bugs_of_ingests_have_a_fix_in_the_line_of_7_5():
    mended = only_in([Build("TiKV", "7.5.7")], [Build("TiKV", "7.5.8", (OTHER,), "v7.5.8", is_published=True)])
    assert {bug.link.rpartition("/")[2]: bug.fixed_in for bug in mended} == {"18671": "v7.5.8", "19891": "v7.5.8"}
    assert not Build("TiKV", "7.5.8", (OTHER,)).is_release  # the list lacks its commit


def test_an_upgrade_can_mend_one_bug_and_bring_another():
    old, new = [Build("TiKV", "8.5.1")], [Build("TiKV", "8.5.4")]
    mended, brought = ({bug.link.rpartition("/")[2] for bug in only_in(*pair)} for pair in ((old, new), (new, old)))
    assert ("18117" in mended, "19891" in brought, "17992" in mended | brought) == (True, True, False)


@pytest.mark.parametrize(("version", "newest"), [("7.5.0", "v7.5.8"), ("8.5.4", "v8.5.8"), ("nightly", "v8.5.8")])
def test_the_newest_patch_is_that_of_the_line(version, newest):
    assert newest_patch(Build("TiKV", version)) == newest


@pytest.mark.parametrize("bug", bug_list().bugs, ids=lambda bug: f"{bug.component}-{bug.issue}")
def test_each_entry_has_a_patch_with_the_fix_and_a_release_with_the_bug(bug):
    releases = bug_list().commits[bug.component]
    assert any(release in releases and numbers_of(release)[2] for release in bug.fixed_in)
    assert any(standing(Build(bug.component, release), bug.title) is not LACKS for release in releases)


def test_both_lists_agree_on_the_fixes():
    listed = {f"https://github.com/tikv/{bug.component.lower()}/issues/{bug.issue}": bug for bug in bug_list().bugs}
    both = [finding for finding in shipped_findings().values() if finding.report in listed]
    assert both
    assert [finding.fixed_in for finding in both] == [listed[finding.report].fixed_in for finding in both]
