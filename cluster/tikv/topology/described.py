"""What the readers of TiUP's and TiDB Operator's files have found."""

from collections.abc import Sequence
from typing import NamedTuple

from quorumquake.harness.config.deployment import Deployment


class Described(NamedTuple):
    """A deployment as its file describes it, still with its paths and secrets.

    Attributes:
        sort: the sort of the file, for users.
        deployment: it lacks the name of the file, and has only the reader's own notes.
        pd_version: the tag of PD; empty if the file names none.
        left_out: the names of the other components, of the limits that the servers do not get, and of TLS.
    """

    sort: str
    deployment: Deployment
    pd_version: str
    left_out: Sequence[str]
