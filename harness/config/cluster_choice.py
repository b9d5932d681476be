"""What a value of ``--cluster`` means. Only this module reads that text; ``harness.run.clusters`` makes it."""

import re
from dataclasses import dataclass
from typing import Final, Literal

from quorumquake.harness.config.database_url import DATABASE_URLS, is_database, take_password

SIMULATED: Final = "sim"
NEW_IN_DOCKER: Final = "docker"
NO_CLUSTER: Final = "none"  # the service at --target has a cluster that the harness does not know
KEPT: Final = "docker:"  # precedes the name of a cluster that `quorumquake cluster up` has started
CLUSTER_FORMS: Final = f"sim, docker, docker:NAME, k8s://NAMESPACE/NAME, pd://HOST:PORT[,HOST:PORT...], {DATABASE_URLS}"
KUBERNETES_NAME: Final = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?")


@dataclass(frozen=True)
class ClusterChoice:
    """The cluster that a user has asked for.

    Attributes:
        kind: selects the class of the cluster. All other decisions follow from the properties below.
        title: the words for it in a sentence, with ``{}`` for ``place``; empty if nothing is known of it.
        place: its name or address.
        owned: the harness has started it, so it gets faults by default.
        simulated: it runs in virtual time, and the same seed gives the same history.
        new_servers: each run starts real servers of its own, as ``DockerOptions`` say.
        kept: it keeps running after the run, and so may a fault that was not healed.
        real_tikv: clients reach it through a client library of TiKV.
        sql: it is an SQL database.
    """

    kind: Literal["sim", "docker", "pd", "k8s", "sql", "none", "unknown"]
    title: str = ""
    place: str = ""
    owned: bool = False
    simulated: bool = False
    new_servers: bool = False
    kept: bool = False
    real_tikv: bool = False
    sql: bool = False

    @property
    def own_real_servers(self) -> bool:
        """Whether the cluster consists of real servers that the harness has started, for this run or before."""
        return self.owned and not self.simulated

    @property
    def in_kubernetes(self) -> bool:
        """Whether it runs under TiDB Operator; ``place`` is then ``NAMESPACE/NAME``."""
        return self.kind == "k8s"


_BY_NAME: Final = frozendict({
    SIMULATED: ClusterChoice("sim", "a simulated cluster", owned=True, simulated=True),
    NEW_IN_DOCKER: ClusterChoice("docker", "a cluster in Docker", owned=True, new_servers=True, real_tikv=True),
    NO_CLUSTER: ClusterChoice("none"),
})


def parse_cluster(text: str) -> ClusterChoice:
    """Parse a value of ``--cluster`` into the kind of cluster, its location and its properties.

    Any text is accepted, because a later version may have written the stored run.
    """
    if text in _BY_NAME:
        return _BY_NAME[text]
    if is_database(text):
        return ClusterChoice("sql", "{}", text.partition("?")[0], sql=True)
    place = text.partition(":")[2]
    if text.startswith(KEPT):
        title = "the cluster {} in Docker" if place else _BY_NAME[NEW_IN_DOCKER].title
        return ClusterChoice("docker", title, place, owned=True, kept=True, real_tikv=True)
    if re.fullmatch(f"k8s://{KUBERNETES_NAME.pattern}/{KUBERNETES_NAME.pattern}", text):
        return ClusterChoice("k8s", "the cluster {} in Kubernetes", place.lstrip("/"), real_tikv=True)
    kind = "pd" if text.startswith("pd://") else "unknown"
    return ClusterChoice(kind, "the cluster at {}" if text else "", place.lstrip("/"), real_tikv=True)


def checked_cluster(text: str) -> str:
    """Return a value of ``--cluster`` as a spec has it: without a password.

    Raises:
        ValueError: it has none of the ``CLUSTER_FORMS``.
    """
    choice = parse_cluster(text)
    if choice.kind == "unknown" or ("@" in text and not choice.sql):  # only a database takes a user
        raise ValueError
    return take_password(text) if choice.sql else text
