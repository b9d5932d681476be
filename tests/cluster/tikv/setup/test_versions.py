"""Which of two images is the newer one, and that downgrades are refused."""

import pytest

from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv.setup.versions import ProgramVersion, check_tags, compare, refuse_downgrade
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import UsageError

LAYOUT = ClusterLayout.of(
    "here", DockerOptions(pd=3, kv=3, pd_image="pd", kv_image="kv", version="old", subnet="10.0.0.0/24")
)
PD = "Release Version: v8.5.3\nEdition: Community\nGit Commit Hash: 7f5d\nGit Branch: HEAD\n"
TIKV = "TiKV \nRelease Version:   8.5.3\nEdition:           Community\nGit Commit Hash:   ab12\n"


def test_pd_and_tikv_print_their_versions_in_the_same_form():
    assert [str(ProgramVersion.parse(text)) for text in (PD, TIKV)] == ["8.5.3", "8.5.3"]
    assert ProgramVersion.parse(TIKV).commit == "ab12"
    assert (
        ProgramVersion.parse("Release Version: None\nGit Commit Hash: None\n")
        == ProgramVersion.parse("?")
        == ProgramVersion()
    )


@pytest.mark.parametrize(
    ("old", "new", "order"),
    [
        ("v8.5.3", "v8.5.4", "newer"),
        ("8.5.9", "8.5.10", "newer"),
        ("8.5.4", "9.0.0-beta.2", "newer"),
        ("9.0.0-beta.2", "9.0.0-rc.1", "newer"),
        ("9.0.0-rc.1", "9.0.0", "newer"),
        ("8.5.4", "8.5.3", "older"),
        ("9.0.0", "9.0.0-alpha", "older"),
        ("9.0.0-beta.10", "9.0.0-beta.9", "older"),
        ("8.5.4", "v8.5.4", "same"),
        ("9.0.0-alpha-17-gab12", "9.0.0-alpha-9-gcd34", "unknown"),
        ("8.5.4", "my-fix", "unknown"),
        ("", "8.5.4", "unknown"),
        ("", "", "unknown"),
    ],
)
def test_versions_have_the_order_of_releases(old, new, order):
    assert compare(ProgramVersion(old), ProgramVersion(new)) == order


def test_two_builds_of_one_version_have_no_order():
    assert compare(ProgramVersion("8.5.4", "ab12"), ProgramVersion("8.5.4", "cd34")) == "unknown"
    assert compare(ProgramVersion("8.5.4", "ab12"), ProgramVersion("8.5.4", "ab12")) == "same"


def test_tags_that_cannot_be_an_upgrade_are_refused_at_once():
    with pytest.raises(UsageError, match=r"--upgrade-to v8\.5\.4 .*--version"):
        check_tags("v8.5.4", "v8.5.4")
    with pytest.raises(UsageError, match=r"--upgrade-to v8\.5\.3 .*downgrade.* v8\.5\.4"):
        check_tags("v8.5.4", "v8.5.3")
    check_tags("v8.5.3", "v8.5.4")
    check_tags("v8.5.4", "nightly")  # the programs in the images decide


def versions(pd: tuple[str, str], tikv: tuple[str, str]):
    return {
        "pd": (ProgramVersion(pd[0]), ProgramVersion(pd[1])),
        "tikv": (ProgramVersion(tikv[0]), ProgramVersion(tikv[1])),
    }


def test_a_downgrade_of_one_program_is_refused():
    with pytest.raises(UsageError, match=r"--upgrade-to new .* kv:new .* 8\.5\.2.* kv:old .* 8\.5\.3"):
        refuse_downgrade(LAYOUT, "new", versions(("8.5.3", "8.5.4"), ("8.5.3", "8.5.2")))


def test_the_same_versions_are_refused():
    same = ("8.5.3", "8.5.3")
    with pytest.raises(UsageError, match=r"--upgrade-to new .*nothing.* 8\.5\.3"):
        refuse_downgrade(LAYOUT, "new", versions(same, same))
    assert refuse_downgrade(LAYOUT, "new", versions(same, ("8.5.3", "8.5.4"))) == ""


def test_private_builds_without_a_version_may_be_tried_with_a_warning():
    warning = refuse_downgrade(LAYOUT, "new", versions(("8.5.3", "8.5.4"), ("", "")))
    assert ("kv:new" in warning, "pd:new" in warning) == (True, False)
