"""Declares options as the fields of a dataclass, and collects them in a table by their names.

Each field that calls ``option`` is a row of the table; ``load_option`` and the like also put it into a group of the
help. The field ``time_limit_s`` is ``--time-limit`` on the command line and ``time-limit`` in a TOML file.
"""

import dataclasses
import enum
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from quorumquake.harness.config.cluster_choice import ClusterChoice
from quorumquake.harness.config.option_types import NONE, SETTINGS, OptionType
lazy from quorumquake.harness.config.public_options import public_value

# What an option may need.
SIM: Final = "--cluster sim"
DOCKER: Final = "--cluster docker"
NEW: Final = "a new cluster (--cluster sim or --cluster docker)"
REAL: Final = "a real cluster (--cluster docker or pd://HOST:PORT)"
PD: Final = "--cluster pd://HOST:PORT"
TIKV: Final = "--cluster docker or --cluster pd://HOST:PORT"
K8S: Final = "--cluster k8s://NAMESPACE/NAME"
RUNNING: Final = "a cluster that runs already (--cluster pd://, postgresql:// or mysql://, or --target URL)"
SQL: Final = "an SQL database (--cluster postgresql://... or mysql://...)"


class Group(enum.StrEnum):
    """The headings of options in ``--help``, in their order."""

    GENERAL = "Options"
    CLUSTER = "Cluster"
    FAULTS = "Faults"
    LOAD = "Load"
    CHECKS = "Checks"
    OUTPUT = "Output"


@dataclass(frozen=True)
class Option:
    """One option: ``field`` is its name in the dataclass, ``name`` on the command line. ``option`` has the rest."""

    field: str
    name: str
    default: Any
    type: OptionType
    help: str
    group: Group
    needs: str
    off: Any

    def read(self, value: Any, where: str = "") -> Any:
        """Check and convert a value; ``where`` precedes the name in an error message."""
        return self.type.read(value, f"{where}{self.name}")

    def with_default(self, words: str) -> Option:
        """Return a copy of the option whose help names ``words`` as the default. The real default stays."""
        return dataclasses.replace(self, help=f"{self.help.partition(' [default')[0]} [default: {words}]")

    def applies(self, cluster: ClusterChoice) -> bool:
        """Whether the option has an effect on this cluster."""
        has = {SIM: cluster.simulated, DOCKER: cluster.new_servers, REAL: cluster.real_tikv, SQL: cluster.sql}
        has[NEW] = cluster.simulated or cluster.new_servers
        has[PD] = cluster.kind == "pd"
        has[TIKV] = cluster.kind in ("pd", "docker", "k8s")
        has[K8S] = cluster.in_kubernetes
        has[RUNNING] = not cluster.owned
        return not self.needs or has[self.needs]

    def words(self, value: Any) -> list[str]:
        """The option with this value, as words of a command line, without credentials."""
        value = public_value(self.name, value)
        if value is None or value is False or value == "":
            return []
        if value is True:
            return [f"--{self.name}"]
        if isinstance(value, dict):  # a text of several lines is the content of a file, which has an option of its own
            short = {key: each for key, each in value.items() if "\n" not in str(each)}
            return [word for key, each in short.items() for word in (f"--{self.name}", f"{key}={each}")]
        if self.type is SETTINGS:
            return [word for setting in value for word in (f"--{self.name}", setting)]
        if isinstance(value, tuple):
            value = ",".join(value) or NONE
        return [f"--{self.name}", str(value).removesuffix(".0" if isinstance(value, float) else "")]


def option(
    default: Any,
    type_: OptionType,
    help_: str,
    *,
    group: Group = Group.GENERAL,
    needs: str = "",
    off: Any = dataclasses.MISSING,
    name: str = "",
) -> Any:
    """Make a field that is also an option.

    Args:
        default: the value if none is given, written as a user would write it.
        type_: what the option accepts.
        help_: a sentence for ``--help``.
        group: its heading there.
        needs: the clusters that the option has an effect on; empty: all.
        off: the value on other clusters, and in runs that were recorded before the option existed. Every new option
            needs one: a field without it must be in ``spec.json``.
        name: the name of the option, if it does not follow from that of the field.
    """
    return dataclasses.field(default=off, metadata={"option": (name, default, type_, help_, group, needs, off)})


cluster_option = partial(option, group=Group.CLUSTER)
docker_option = partial(cluster_option, needs=DOCKER)
fault_option = partial(option, group=Group.FAULTS)
load_option = partial(option, group=Group.LOAD)
check_option = partial(option, group=Group.CHECKS)
output_option = partial(option, group=Group.OUTPUT)


def options_of(table: type) -> dict[str, Option]:
    """The options among the fields of a class, by name."""
    options = {}
    for field in dataclasses.fields(table):
        if field.metadata:
            name, *row = field.metadata["option"]
            name = name or field.name.removesuffix("_s").replace("_", "-")
            options[name] = Option(field.name, name, *row)
    return options
