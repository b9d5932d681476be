"""The archives of kept data, and what ``cluster restore`` refuses before it asks Docker for anything."""

import io
import random
import tarfile

import pytest

from quorumquake.cluster.tikv import data_archive
from quorumquake.cluster.tikv.data_archive import ArchiveWriter, data_stream, verify_archives
from quorumquake.cluster.tikv_in_docker import restore as restored_docker
from quorumquake.harness.cli.cluster_commands import restore
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.history.run_folder import RunFolder

TABLE = random.Random(1).randbytes(300_001)


def entry(name, content=b"", **fields):
    header = tarfile.TarInfo(name)
    header.size = len(content)
    for field, value in fields.items():
        setattr(header, field, value)
    return header.tobuf() + content + bytes(-len(content) % 512)


def archive(folder, *entries):
    ArchiveWriter(folder).write("kv1.tar.gz", [entry("quorumquake/config.toml", b"a = 1"), *entries, bytes(1024)])
    return folder / "kv1.tar.gz"


def test_files_and_their_hard_links_come_back_without_their_modes(tmp_path):
    link = entry("quorumquake/b", type=tarfile.LNKTYPE, linkname="quorumquake/a")
    path = archive(tmp_path, entry("quorumquake/a", TABLE, mode=0o4755), link)
    assert verify_archives([path]) == [{"a": 1}]
    with tarfile.open(fileobj=io.BytesIO(b"".join(data_stream(path)))) as copy:
        assert [(each.mode, copy.extractfile(each).read()) for each in copy] == [(0o644, TABLE)] * 2


def test_the_limit_is_for_all_servers_together_and_zeros_hardly_count(tmp_path, monkeypatch):
    monkeypatch.setattr(data_archive, "MOST_BYTES", 500_000)
    writer = ArchiveWriter(tmp_path)
    writer.write("kv1", [TABLE, bytes(2_000_000)])
    with pytest.raises(EnvironmentFailure, match="more than"):
        writer.write("kv2", [TABLE])


def test_the_data_leaves_room_for_the_report(tmp_path, monkeypatch):
    monkeypatch.setattr(data_archive, "SPARE_BYTES", 1 << 60)
    with pytest.raises(EnvironmentFailure, match="free"):
        archive(tmp_path)


@pytest.mark.parametrize(
    ("name", "fields", "reason"),
    [
        ("tikv-server", {}, "outside"),
        ("quorumquake/../tikv-server", {}, "outside"),
        ("quorumquake/a", {"type": tarfile.SYMTYPE, "linkname": "b"}, "plain file"),
        ("quorumquake/a", {"type": tarfile.LNKTYPE, "linkname": "tikv-server"}, "plain file"),
        ("quorumquake/a", {"type": tarfile.BLKTYPE}, "plain file"),
        ("quorumquake/a", {"size": 1 << 40}, "expands"),
        ("quorumquake/a", {"type": tarfile.XHDTYPE, "size": 1 << 30}, "header"),
    ],
)
def test_a_forbidden_entry_is_refused(tmp_path, name, fields, reason):
    with pytest.raises(UsageError, match=reason):
        verify_archives([archive(tmp_path, entry(name, **fields))])


@pytest.mark.parametrize("damage", [lambda data: data[:-9], lambda data: data[:99_000] + b"flip" + data[99_004:]])
def test_a_damaged_archive_is_refused(tmp_path, damage):
    path = archive(tmp_path, entry("quorumquake/a", TABLE))
    path.write_bytes(damage(path.read_bytes()))
    with pytest.raises(UsageError, match="kv1"):
        verify_archives([path])


@pytest.mark.parametrize(
    ("of_store", "of_all", "reason"),
    [
        ({"image": "other/tikv"}, {}, "--kv-image other/tikv"),
        ({}, {"subnet": "198.18.0.0/16"}, "--subnet 198.18.0.0/16"),
        ({"tag": "5000/other:v1"}, {}, "tag"),
        ({"name": "../kv1"}, {}, "name"),
        ({"address": "198.18.1.3"}, {}, "address"),
        ({"name": "pd1"}, {}, "own name"),
        ({}, {"why_not": "it is too large"}, "too large"),
        ({}, {}, "pd1.tar.gz"),
    ],
)
def test_restore_refuses_a_folder_that_it_cannot_trust_or_use(tmp_path, monkeypatch, of_store, of_all, reason):
    monkeypatch.delattr(restored_docker, "Engine")
    folder = RunFolder(tmp_path)
    folder.spec.touch()
    folder.data.mkdir()
    pd = {"name": "pd1", "role": "pd", "address": "198.18.0.2", "image": "pingcap/pd", "tag": "v1"}
    store = {"name": "kv1", "role": "tikv", "address": "198.18.0.3", "image": "pingcap/tikv", "tag": "v1"}
    folder.write_json(folder.data_index, {"subnet": "198.18.0.0/24", "nodes": [pd, store | of_store]} | of_all)
    with pytest.raises(UsageError, match=reason):
        restore(tmp_path, "restored", {})
