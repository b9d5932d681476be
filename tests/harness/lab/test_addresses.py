"""How another terminal finds a lab."""

import stat

import msgspec
import pytest

from quorumquake import EnvironmentFailure, UsageError
from quorumquake.harness.lab.addresses import RunningLab, find_lab, published
from quorumquake.harness.records.orders import Address

FIRST, SECOND = RunningLab(Address(1, "one"), "payments"), RunningLab(Address(2, "two"), "bank")


def test_only_its_user_can_read_the_file_and_it_ends_with_the_lab(own_labs):
    with published(FIRST):
        (file,) = own_labs.iterdir()
        assert [stat.S_IMODE(each.stat().st_mode) for each in (own_labs, file)] == [0o700, 0o600]
        assert find_lab(None) == FIRST.address
    assert not any(own_labs.iterdir())


def test_several_labs_need_a_port(own_labs):
    with published(FIRST), published(SECOND):
        assert find_lab(2) == SECOND.address
        for port in (None, 3):
            with pytest.raises(UsageError, match=r"--port 1 \(payments\) or --port 2 \(bank\)"):
                find_lab(port)


def test_the_lab_of_the_current_folder_comes_first(own_labs, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with published(FIRST):
        assert find_lab(None) == FIRST.address
        assert not FIRST.is_meant(None)
        with published(own := RunningLab(Address(3, "three"), "bank")):
            assert find_lab(None) == own.address


def test_the_file_of_a_killed_lab_is_ignored_and_removed(own_labs):
    own_labs.mkdir(0o700)
    (own_labs / "killed.json").write_bytes(msgspec.json.encode(FIRST))
    with pytest.raises(EnvironmentFailure, match="`quorumquake lab`"):
        find_lab(None)
    assert not any(own_labs.iterdir())


def test_a_folder_that_others_can_open_gets_no_token(own_labs):
    own_labs.mkdir()
    own_labs.chmod(0o755)
    with pytest.raises(EnvironmentFailure, match=own_labs.name), published(FIRST):
        pass
    assert not any(own_labs.iterdir())


def test_a_lab_without_a_runtime_folder_is_found_in_the_cache(own_labs, monkeypatch):
    monkeypatch.delenv("XDG_RUNTIME_DIR")
    with published(FIRST):
        monkeypatch.setenv("XDG_RUNTIME_DIR", str(own_labs.parent))
        assert find_lab(None) == FIRST.address
        assert not own_labs.exists()
