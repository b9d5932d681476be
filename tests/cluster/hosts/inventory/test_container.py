"""The log file of a container, which a made-up engine gives as an archive."""

import io
import tarfile
from unittest.mock import Mock

from quorumquake.cluster.hosts.inventory import container
from quorumquake.cluster.hosts.inventory.file import NodeEntry


def archive_of(text):
    packed, member = io.BytesIO(), tarfile.TarInfo("tikv.log")
    member.size = len(text)
    with tarfile.open(fileobj=packed, mode="w") as archive:
        archive.addfile(member, io.BytesIO(text.encode()))
    return [packed.getvalue()], {}


def test_each_line_is_read_once_also_after_a_rotation(monkeypatch):
    engine = Mock()
    engine.api.get_archive.side_effect = map(archive_of, ["old panic\n", "old panic\nnew\n", "rotated\n"])
    monkeypatch.setattr(container, "Engine", lambda: engine)
    host = container.ContainerHost("kv1", NodeEntry("tikv", "kv1", (20160,), "docker:", container="kv1"))
    assert [host._new_text("/tikv.log") for _ in range(3)] == ["old panic\n", "new\n", "rotated\n"]
