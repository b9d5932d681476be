"""Damage on a real file system hits only what it may."""

import pytest

from quorumquake.cluster.api.inside_stores import Damage
from quorumquake.cluster.linux.loop_disk import LoopDisk
from quorumquake.cluster.tikv.faults.file_damage import apply_damage
from tests.support.needs import need_disks

pytestmark = pytest.mark.long
SYNCED = bytes(range(1, 251)) * 40
FILES = ("db/000007.sst", "db/000008.log", "db/000009.log", "db/MANIFEST-000005", "snap/rev_2_6_9_write.sst")


@pytest.fixture
def disk(tmp_path):
    need_disks()
    disk = LoopDisk(tmp_path / "disk")
    disk.create(256 << 20)
    for name in FILES:
        (disk.data / name).parent.mkdir(exist_ok=True)
        (disk.data / name).write_bytes(SYNCED)
    (tmp_path / "outside").write_bytes(SYNCED)
    (disk.data / "db/000001.sst").symlink_to(tmp_path / "outside")
    disk.sync()
    yield disk
    disk.remove()
    assert (tmp_path / "outside").read_bytes() == SYNCED


def changed(disk):
    found = {name: (disk.data / name).read_bytes() if (disk.data / name).exists() else None for name in FILES}
    return {name: content for name, content in found.items() if content != SYNCED}


@pytest.mark.parametrize("how", ["flip", "truncate", "remove"])
def test_damage_of_tables_hits_no_other_file_and_survives_a_power_loss(disk, how):
    [file] = apply_damage(disk, Damage("table", how, count=9))
    disk.lose_power()
    [(name, content)] = changed(disk).items()
    assert name == file.path == FILES[0]
    if how == "flip":
        assert (int.from_bytes(content) ^ int.from_bytes(SYNCED)).bit_count() == 1
        assert content[file.at] != SYNCED[file.at]
    else:
        assert content == (SYNCED[: file.at] if how == "truncate" else None)


def test_a_flip_of_data_spares_what_a_store_checks_at_its_start(disk):
    (disk.data / FILES[0]).write_bytes(SYNCED + b"\x08\x09\x02data.size\xac\x02" + SYNCED)
    places = [apply_damage(disk, Damage("table", "flip-data", seed=seed))[0].at for seed in range(20)]
    assert 200 < max(places) < 300


def test_a_tear_keeps_all_synced_bytes_and_leaves_no_hole_in_a_log(disk):
    assert apply_damage(disk, Damage("log", "tear")) == []
    assert changed(disk) == {}
    for name in FILES:
        with (disk.data / name).open("ab") as file:
            file.write(b"x" * 9_000)
    [file] = apply_damage(disk, Damage("log", "tear"))
    assert len(SYNCED) < file.at < len(SYNCED) + 9_000
    assert changed(disk) == {"db/000008.log": SYNCED.ljust(file.at, b"x")}
