"""The data of the servers that an invalid run keeps in ``data/``, and ``data.json``, which describes it."""

import contextlib
import shlex
import shutil
from typing import Annotated, Final, Literal

import msgspec

from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.text import escaped
from quorumquake.harness.history.run_folder import RunFolder, read_json
from quorumquake.harness.system.memory import GB, MB, amount

MOST_BYTES: Final = GB  # of all archives together
IMAGE_OPTIONS: Final = frozendict({"pd": "pd-image", "tikv": "kv-image"})


class KeptNode(msgspec.Struct, frozen=True):
    """A node at the end of the run. After an unfinished upgrade, the nodes differ in the ``tag`` of their ``image``."""

    name: Annotated[str, msgspec.Meta(pattern=r"\A[a-z][a-z0-9-]{0,30}\Z")]
    role: Literal["pd", "tikv"]
    address: str
    image: str
    tag: Annotated[str, msgspec.Meta(pattern=r"\A\w[\w.-]{0,127}\Z")]

    @property
    def archive(self) -> str:
        """The name of the file with the server's data and configuration."""
        return f"{self.name}.tar.gz"


class KeptData(msgspec.Struct, frozen=True, omit_defaults=True):
    """The content of ``data.json``.

    Attributes:
        why_not: why the run has kept no data; empty if it has kept all.
        size: the bytes of all archives.
    """

    why_not: str = ""
    size: Annotated[int, msgspec.Meta(ge=0, le=MOST_BYTES)] = 0
    subnet: str = ""
    nodes: Annotated[tuple[KeptNode, ...], msgspec.Meta(max_length=100)] = ()

    def used_options(self) -> list[tuple[str, str]]:
        """Return the images and the subnet, each with the name of its option.

        The user must confirm all but the defaults, because the run folder may come from someone else.
        """
        used = [*((IMAGE_OPTIONS[node.role], node.image) for node in self.nodes), ("subnet", self.subnet)]
        return list(dict.fromkeys(used))

    def restore_command(self, run: str) -> str:
        """Return the command that starts a cluster from the data in the run folder ``run``."""
        words = ["quorumquake", "cluster", "restore", run]
        for name, value in self.used_options():
            if value != SERVERS[name].default:
                words += SERVERS[name].words(value)
        return shlex.join(words)


def read_kept_data(folder: RunFolder) -> KeptData | None:
    """Read ``data.json``; None if the run has no such file. Raises a UsageError if it is damaged."""
    kept = read_json(folder.data_index, KeptData, "a description of kept data")
    if kept and not kept.why_not and not folder.data.is_dir():
        return KeptData(why_not=f"the folder {folder.data.name}/ was removed")
    return kept


def keep_no_data(folder: RunFolder, reason: str) -> None:
    """Remove whatever data a run folder has, and record the reason if the disk allows that."""
    shutil.rmtree(folder.data, ignore_errors=True)
    with contextlib.suppress(EnvironmentFailure):
        folder.write_json(folder.data_index, KeptData(why_not=reason))


def describe_kept_data(folder: RunFolder) -> str:
    """Return how to start a cluster from a run's data, or why it has none; empty if the run does not say."""
    try:
        kept = read_kept_data(folder)
    except UsageError:
        return f"The servers' data cannot be used: {folder.data_index.name} is damaged."
    if kept is None:
        return ""
    if kept.why_not:
        return escaped(f"The servers' data was not kept: {kept.why_not}.")
    command = escaped(kept.restore_command("RUN"))
    return f"The servers' data was kept ({amount(max(kept.size, MB))}). To start a cluster from a copy: {command}"
