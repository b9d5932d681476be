"""The disasters of a drill, and the steps that can come before one."""

import re
from collections.abc import Iterable
from typing import Final, Literal, NamedTuple

from quorumquake.harness.core.durations import parse_duration
from quorumquake.harness.core.time import SECOND

DISASTER: Final = "disaster"  # a kind of fault
SITE_LINK: Final = "site-link"  # a kind of fault that cuts the link to the servers that the disaster will spare
ALL_DISASTERS: Final = "disasters"  # stands for all of them in ``--only``

# PD's states of DR Auto-Sync.
SYNC: Final = "sync"
STATES: Final = (SYNC, "async_wait", "async", "sync_recover")
STRICT_STATES: Final = STATES[:2]  # a write needs both sites
SMALL_GAP: Final = "small-gap"  # the kind of a loss within the log gap that TiKV allows in the state sync


class Disaster(NamedTuple):
    """A failure that needs a cluster of its own.

    Attributes:
        title: the heading of its row in the table.
        hits: the servers that fail.
        kills: whether they die. Otherwise they run on, and nothing reaches them.
    """

    title: str
    hits: Literal["second site", "first site", "majority", "all"]
    kills: bool = True

    @property
    def needs_sites(self) -> bool:
        """Whether the cluster must have DR Auto-Sync."""
        return self.hits.endswith("site")

    @property
    def is_final(self) -> bool:
        """Whether its servers never return, so that the cluster must be recovered by force."""
        return self.hits != "second site"

    @property
    def options(self) -> tuple[str, ...]:
        """The options of disasters that have an effect on this one."""
        own = {
            "first site": ("link-down",),
            "majority": ("link-down", "flashback"),
        }
        return ("prelude", "short-timers", *own.get(self.hits, ()))


DISASTERS: Final = frozendict({
    "second-site-lost": Disaster("The second site is lost", "second site"),
    "second-site-cut-off": Disaster("The second site is cut off", "second site", kills=False),
    "first-site-lost": Disaster("The first site is lost for good", "first site"),
    "first-site-cut-off": Disaster("The first site is cut off for good", "first site", kills=False),
    "majority-lost": Disaster("Most stores are lost for good", "majority"),
    "cluster-lost": Disaster("The whole cluster is lost", "all"),
})


def disaster_among(failures: Iterable[str] | None) -> Disaster | None:
    """Return the first disaster among the names of failures; None if there is none."""
    return next((DISASTERS[name] for name in failures or () if name in DISASTERS), None)


LINKS: Final = ("up", "uneven", "lag", "cut")
REGION_CHANGES: Final = ("split", "merge", "members")
ACTIONS: Final = (*LINKS, *REGION_CHANGES, "rest", "ahead")
_TOO_LONG_NS: Final = 1000 * SECOND  # for the wait of a step
_STEP: Final = re.compile(rf"({'|'.join(ACTIONS)})(?::({'|'.join(STATES)}))?(?::(\d[^:]*[a-z]))?")


class PreludeStep(NamedTuple):
    """A step of ``--prelude``: an action, and then a wait.

    Attributes:
        action: one of ``ACTIONS``.
        state: the state of PD that ends the wait; empty if none does. If PD is in that state, the step is left out.
        seconds: the longest wait; None if the text gives none.
    """

    action: str
    state: str = ""
    seconds: float | None = None

    @staticmethod
    def read(text: str) -> PreludeStep:
        """Read a step such as ``cut:async``, ``rest:20s`` or ``lag:sync:30s``. Raises ValueError."""
        if not (found := _STEP.fullmatch(text)):
            raise ValueError(text)
        if not found[3]:
            return PreludeStep(found[1], found[2] or "")
        if (wait_ns := parse_duration(found[3])) is None or wait_ns >= _TOO_LONG_NS:
            raise ValueError(text)
        return PreludeStep(found[1], found[2] or "", wait_ns / SECOND)
