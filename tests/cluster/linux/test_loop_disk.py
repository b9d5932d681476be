"""File systems on loop devices. The guard is tried only on a second image of the test, never on the machine's."""

import os
import subprocess

import pytest

from quorumquake.cluster.linux.loop_disk import LoopDisk, NotOurDisk
from tests.support.needs import need_disks

pytestmark = pytest.mark.long
MB = 1 << 20


@pytest.fixture
def make_disk(tmp_path):
    need_disks()
    disks = []

    def make(name):
        disks.append(LoopDisk(tmp_path / name))
        disks[-1].create(256 * MB)
        return disks[-1]

    yield make
    for disk in disks:
        disk.remove()
        assert not disk.is_attached()
        assert not disk.folder.exists()


def test_the_guard_accepts_only_descriptors_of_its_own_image(make_disk):
    ours, other = make_disk("ours"), make_disk("other")
    with ours.opened() as own, other.opened() as foreign:
        ours.require_ours(own)
        with pytest.raises(NotOurDisk):
            ours.require_ours(foreign)


@pytest.mark.parametrize("mounted", [False, True])
def test_no_fault_reaches_the_file_system_that_is_there_instead(make_disk, mounted):
    """After a failed mount, the folder belongs to the file system around it. Or another one is mounted there."""
    other = make_disk("other")
    ours = LoopDisk(other.data / "ours")
    ours.mount_point.mkdir(parents=True)
    if mounted:
        ours.mount_point = other.mount_point
    before = sorted(ours.mount_point.iterdir())
    for fault in (ours.freeze, ours.shut_down, ours.free, ours.has_room, lambda: ours.fill(0)):
        with pytest.raises(NotOurDisk):
            fault()
    assert sorted(ours.mount_point.iterdir()) == before
    subprocess.run(["touch", other.data / "still-works"], check=True, timeout=60)
    assert other.takes_writes()


def test_a_power_loss_keeps_only_what_was_synced(make_disk):
    disk = make_disk("disk")
    with (disk.data / "synced").open("wb") as file:
        file.write(b"kept")
        file.flush()
        os.fsync(file.fileno())
    (disk.data / "unsynced").write_bytes(b"lost")
    assert disk.lose_power()
    assert {file.name: file.read_bytes() for file in disk.data.iterdir() if file.stat().st_size} == {"synced": b"kept"}
    assert disk.takes_writes()


def test_a_power_loss_works_while_another_namespace_has_a_copy_of_the_mount(make_disk):
    disk = make_disk("disk")
    command = ["unshare", "--mount", "sh", "-c", "echo; exec cat"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        assert disk.lose_power()
        assert disk.takes_writes()


def test_a_power_loss_that_was_left_half_done_is_repaired(make_disk):
    disk = make_disk("disk")
    disk.shut_down()
    assert not disk.takes_writes()
    disk.repair()
    assert disk.takes_writes()


def test_a_full_disk_stays_full_through_a_power_loss_and_costs_the_machine_nothing(make_disk):
    disk = make_disk("disk")
    disk.fill(20 * MB)
    assert 19 * MB < disk.space()[0] < 21 * MB
    assert disk.has_room()
    disk.fill(0)
    assert disk.lose_power()
    assert not disk.has_room()
    assert disk.image.stat().st_blocks * 512 < 20 * MB
    disk.free()
    assert disk.has_room()


@pytest.mark.parametrize("unmounted", [False, True])
def test_a_frozen_disk_can_be_removed(make_disk, unmounted):
    disk = make_disk("disk")
    disk.freeze()
    if unmounted:
        subprocess.run(["umount", "--lazy", disk.mount_point], check=True)
