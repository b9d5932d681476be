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


ON_BRANCH, ON_MASTER = ("release-8.5", "master"), ("master",)


def test_v8_5_8_has_the_bugs_whose_fixes_wait_for_a_release():
    bugs = known_bugs([Build("TiKV", "8.5.8", (OF_858,)), Build("PD", "v8.5.8")])
    states = {int(bug.link.rpartition("/")[2]): bug.fixed_on for bug in bugs if bug.is_certain and "://" in bug.link}
    expected = dict.fromkeys((19897, 20117, 20455, 20502, 20503), ON_BRANCH) | {20000: ON_MASTER, 11596: ON_MASTER}
    assert states.items() >= (expected | {20561: ()}).items()
    assert not any(bug.fixed_in for bug in bugs)


UNRELEASED = {  # a listed bug whose beginning we do not know, a finding, and a bug that only master has fixed
    "newest patch": (Build("TiKV", "8.5.8"), [HAS, HAS, HAS]),
    "older patch": (Build("TiKV", "8.5.6"), [MAY_HAVE, HAS, HAS]),
    "newest patch of another line": (Build("TiKV", "7.5.8"), [MAY_HAVE, LACKS, HAS]),
    "hotfix": (Build("TiKV", "8.5.8", (OTHER,), "v8.5.8-20270101-784eac0"), [MAY_HAVE] * 3),
    "branch": (Build("TiKV", "8.5.9", (OTHER,)), [MAY_HAVE] * 3),
    "next patch": (Build("TiKV", "8.5.9", (OTHER,), "v8.5.9", is_published=True), [LACKS, LACKS, MAY_HAVE]),
    "branch after the next patch": (Build("TiKV", "8.5.10", (OTHER,)), [LACKS, LACKS, MAY_HAVE]),
    "next patch of another line": (
        Build("TiKV", "8.1.3", (), "v8.1.3", is_published=True),
        [MAY_HAVE, LACKS, MAY_HAVE],
    ),
    "nightly": (Build("TiKV", "9.0.0-beta.2"), [MAY_HAVE] * 3),
    "no version": (Build("TiKV", ""), [MAY_HAVE] * 3),
}


@pytest.mark.parametrize(("build", "expected"), UNRELEASED.values(), ids=UNRELEASED)
def test_only_a_later_release_of_its_branch_has_an_unreleased_fix(build, expected):
    assert [standing(build, issue) for issue in (20502, 20117, 20207)] == expected


def test_no_upgrade_between_listed_releases_mends_a_bug_whose_fix_is_unreleased():
    releases = [[Build("TiKV", release)] for release in bug_list().commits["TiKV"]]
    assert [bug for old in releases for bug in only_in(old, releases[-1]) if bug.fixed_on] == []


def test_a_fix_is_either_released_or_on_known_branches():
    findings = [each for each in shipped_findings().values() if each.component in bug_list().commits]
    for bug in (*bug_list().bugs, *findings):
        assert not (bug.fixed_in and bug.fixed_on), bug.title
        assert set(bug.fixed_on) <= {"release-7.5", "release-8.1", "release-8.5", "master"}, bug.title


def test_an_upgrade_can_mend_one_bug_and_bring_another():
    old, new = [Build("TiKV", "8.5.1")], [Build("TiKV", "8.5.4")]
    mended, brought = ({bug.link.rpartition("/")[2] for bug in only_in(*pair)} for pair in ((old, new), (new, old)))
    assert ("18117" in mended, "19891" in brought, "17992" in mended | brought) == (True, True, False)


@pytest.mark.parametrize(("version", "newest"), [("7.5.0", "v7.5.8"), ("8.5.4", "v8.5.8"), ("nightly", "v8.5.8")])
def test_the_newest_patch_is_that_of_the_line(version, newest):
    assert newest_patch(Build("TiKV", version)) == newest


def test_each_entry_has_a_fix_and_a_release_with_the_bug():
    commits = bug_list().commits
    had = known_bugs([Build(component, release) for component, releases in commits.items() for release in releases])
    assert {bug.title for bug in bug_list().bugs} <= {bug.title for bug in had}
    for bug in bug_list().bugs:
        patches = [release for release in bug.fixed_in if release in commits[bug.component] and numbers_of(release)[2]]
        assert bug.fixed_on or patches, bug.title


def test_both_lists_agree_on_the_fixes():
    listed = {f"https://github.com/tikv/{bug.component.lower()}/issues/{bug.issue}": bug for bug in bug_list().bugs}
    both = [finding for finding in shipped_findings().values() if finding.report in listed]
    assert both
    assert [finding.fixed_in for finding in both] == [listed[finding.report].fixed_in for finding in both]
