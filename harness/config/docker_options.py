"""The options of the servers in a new cluster in Docker."""

from dataclasses import dataclass
from functools import partial
from typing import Final

from quorumquake.harness.config.deployment import TOPOLOGY, Deployment, Labels, Sites
from quorumquake.harness.config.image_names import LOCAL_TAG, image_name, image_tag
from quorumquake.harness.config.option_table import NEW, cluster_option, docker_option
from quorumquake.harness.config.option_types import FILE, FLAG, SETTINGS, SUBNET, choice, whole_number
from quorumquake.harness.config.placement import PRIORITIES, RULES, PlacementRules, Priorities
from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.config.small_limits import LIMIT_NAMES, SMALL_LIMITS

MOST_MEMBERS: Final = 9  # of PD
MOST_REPLICAS: Final = 9
OF_TIDB: Final = ("tidb", "tidb-image", "tidb-version")  # the options that mean nothing without a TiDB
_RELEASE: Final = "v8.5.8"
# The simulation takes this option too, so both ``DockerOptions`` and ``RunOptions`` have it.
set_option: Final = partial(
    cluster_option,
    (),
    SETTINGS,
    "Change one setting, as tikv.KEY=VALUE, pd.KEY=VALUE or tidb.KEY=VALUE, or a variable of TiDB, as "
    "global.NAME=VALUE; may be repeated.",
    needs=NEW,
    off=(),
)


@dataclass(frozen=True, kw_only=True)
class DockerOptions:
    """The servers of a cluster in Docker."""

    topology: Deployment | None = docker_option(  # noqa: RUF009 (it returns a field)
        None,
        TOPOLOGY,
        "TiUP topology or TidbCluster manifest: the cluster gets its version, settings, replicas and labels.",
        off=None,
    )
    pd: int = docker_option(3, whole_number(1, MOST_MEMBERS), "PD members of a cluster in Docker.")
    kv: int = docker_option(3, whole_number(1, 50), "TiKV stores of a cluster in Docker.")
    tidb: int = docker_option(
        0, whole_number(0, 9), "TiDB servers on top of the stores; the workload goes through them as SQL.", off=0
    )
    replicas: int | None = docker_option(
        None, whole_number(1, MOST_REPLICAS), "Replicas of each region. [default: as in --pd-config, else 3]", off=None
    )
    tick_ms: int | None = docker_option(
        None,
        whole_number(200, 1000),
        "Raft's tick in milliseconds; elections, leases and faults scale with it. [default: as in the settings]",
        off=None,
    )
    pd_image: str = docker_option("pingcap/pd", image_name("pd-image"), "Image of PD, without a tag.")
    kv_image: str = docker_option("pingcap/tikv", image_name("kv-image"), "Image of TiKV, without a tag.")
    tidb_image: str = docker_option(
        "pingcap/tidb", image_name("tidb-image"), "Image of TiDB, without a tag.", off="pingcap/tidb"
    )
    version: str = docker_option(
        _RELEASE, image_tag("version"), "Release in Docker: the tag of the images of PD and TiKV."
    )
    tidb_version: str | None = docker_option(
        None, image_tag("tidb-version"), "Tag of the image of TiDB. [default: as --version]", off=None
    )
    subnet: str = docker_option("198.18.0.0/24", SUBNET, "Network of the cluster in Docker.")
    pd_config: str = docker_option("", FILE, "Configuration of PD. [default: one for small machines]", off="")
    kv_config: str = docker_option("", FILE, "Configuration of TiKV. [default: one for small machines]", off="")
    set: tuple[str, ...] = set_option()
    placement_rules: PlacementRules | None = docker_option(  # noqa: RUF009 (it returns a field)
        None,
        RULES,
        "PD's placement rules, as `pd-ctl config placement-rules rule-bundle load` prints them.",
        off=None,
    )
    pd_priorities: Priorities | None = docker_option(  # noqa: RUF009 (it returns a field)
        None, PRIORITIES, "The priorities of PD's members, as `pd-ctl member` prints them.", off=None
    )
    small_limits: str | None = docker_option(
        None,
        SMALL_LIMITS,
        f"Limits of TiKV to make so small that a run meets them: all, or some of {', '.join(LIMIT_NAMES)}.",
        off=None,
    )
    deep: bool = False  # whether the settings of a deep run lie over TiKV's configuration
    api_v2: bool = False  # whether the settings of API version 2 lie over it
    api_v1: bool = False  # forces API version 1 if the user's file asks for 2
    keyspace: str = ""  # one that PD creates besides DEFAULT
    labels: Labels | None = None  # None: the harness gives the stores none
    sites: Sites | None = None  # None without DR Auto-Sync
    disks: bool = docker_option(False, FLAG, "Give each node its own disk, which the faults of disks need.", off=False)
    debug_info: str | None = docker_option(
        None,
        choice("auto", "keep", "drop"),
        "Whether the stores load their debug information: it adds line numbers to backtraces, and takes about 2 GB "
        "in each store of a published image. [default: auto, which drops it if faults restart stores or "
        "memory is short]",
        off=None,
    )

    @property
    def counts(self) -> dict[str, int]:
        """The number of servers of each role that the cluster has."""
        return {name: count for name, role in ROLES.items() if (count := getattr(self, role.prefix))}

    def tag_of(self, role: str) -> str:
        """Return the tag of a role's image. That of a binary of PD or TiKV says nothing about TiDB."""
        if role != "tidb":
            return self.version
        own = self.tidb_version or (self.topology and self.topology.tidb_version)
        return own or (_RELEASE if self.version.startswith(LOCAL_TAG) else self.version)

    def config_of(self, role: str) -> str:
        """Return the user's configuration file for a role; empty if there is none."""
        return getattr(self, f"{ROLES[role].prefix}_config", "")

    def files_of(self, role: str) -> str:
        """Return the names of the user's files with settings for a role; empty if ours count."""
        files = (self.topology and self.topology.file, self.config_of(role))
        return " and ".join(filter(None, files))

    def sources_of(self, role: str) -> str:
        """Return the user's files for a role, and ``--set`` if it has a key of theirs; else nothing."""
        is_set = any(setting.startswith(f"{role}.") for setting in self.set)
        return " and ".join(filter(None, (self.files_of(role), "--set" if is_set else "")))

    @property
    def has_rules(self) -> bool:
        """Whether placement rules say where the replicas are, so that no fault may move one."""
        return bool(self.placement_rules or self.sites)

    @property
    def kv_layers(self) -> tuple[str, ...]:
        """The names of the bundled overrides of TiKV's configuration that the options enable. Later ones win."""
        layers = {"deep": self.deep, "api-v1": self.api_v1, "api-v2": self.api_v2}
        return tuple(name for name, is_used in layers.items() if is_used)
