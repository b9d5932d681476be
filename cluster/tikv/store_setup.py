"""Builds the configuration of new servers, and reports how it differs from the user's files.

The keys in a user's file stay as they are, unless an option or a rule in ``fitted_settings.py`` overrides them. The
harness adds only keys without which this machine or this run cannot work.
"""

from __future__ import annotations

import functools
import re
from collections.abc import Callable
from typing import Any, Final, NamedTuple

from quorumquake.cluster.hosts.host import MachineLimits
from quorumquake.cluster.tikv import leases
from quorumquake.cluster.tikv.fitted_settings import Fitted, fit_settings
from quorumquake.cluster.tikv.layout import config_of, plain_settings, replicas_of, store_layers
from quorumquake.cluster.tikv.outage_settings import SHORT_DOWN_TIME, STORE_DOWN_TIME, replacement_timers
from quorumquake.cluster.tikv.release_notices import bug_notices, limit_notices, settings_against_bugs
from quorumquake.cluster.tikv.releases import lacks
from quorumquake.cluster.tikv.settings import Table, as_lines, each_setting, laid_over, value_at
from quorumquake.cluster.tikv.timers import timers_of
from quorumquake.cluster.tikv.varied_settings import LOG_LIMIT, SHORT_LOG, can_vary, draw_settings, refuses_titan
from quorumquake.harness.config.options import DockerOptions
from quorumquake.harness.config.small_limits import SINGLE_CHANGES
from quorumquake.harness.config.toml_file import parse_toml, toml_value
from quorumquake.harness.core.errors import QuorumquakeError, UsageError
from quorumquake.harness.core.stall_bound import Timers

ONE_REPLICA: Final = (
    "max-replicas is 1, so each fault of a store takes its regions away: the run tests no replication, and may show "
    "too little"
)
_SMALLEST_INGESTED: Final = "server.snap-min-ingest-size"  # 2 MB by default, which is more than our regions have

# TiKV refuses to start unless it may open the files of both databases, and some more. Titan doubles the first number.
_KV_FILES = "rocksdb.max-open-files"
_RAFT_FILES = "raftdb.max-open-files"
_TITAN: Final = "rocksdb.titan.enabled"
_DEFAULT_FILES: Final = 40_960
_OTHER_FILES: Final = 1_000
_FEW_FILES: Final = 1_024

# TiKV refuses writes if less than its reserve is free: by default 5 GB, or 5 % of the disk. It allocates a fifth of it.
_DEFAULT_RESERVE: Final = 5 << 30
_ROOM: Final = 1 << 30  # for the data of a run


def refusal_in(output: str) -> str:
    """Return the first fatal error in the output of ``tikv-server --config-check``; empty if there is none.

    An unknown key is not fatal.
    """
    found = re.search(r"^(?:failed to validate config|invalid .*configuration).*", output, re.MULTILINE)
    return found[0] if found else ""


class RunNeeds(NamedTuple):
    """What a run needs of its stores. A cluster that stays is made for no particular run.

    Attributes:
        stale_reads: replicas must answer reads of recent snapshots.
        drift: clocks will drift.
        store_faults: faults will take stores away.
        seed: the seed from which ``--vary-settings`` draws; None without that option.
        churn: replicas will move all the time.
        raft_faults: single Raft messages will be lost or late.
        outages: a server will fail for minutes.
        lost_store: PD must replace the replicas of a store meanwhile.
        later_version: the tag of a later release that will get the same settings; empty without an upgrade.
    """

    stale_reads: bool = False
    drift: bool = False
    store_faults: bool = False
    seed: int | None = None
    churn: bool = False
    raft_faults: bool = False
    outages: bool = False
    lost_store: bool = False
    later_version: str = ""


class StoreSetup:
    """Decides the settings of the servers in a new cluster. All methods raise like ``layout.config_of``.

    Args:
        options: those of the cluster.
        needs: those of its run.
        find_limits: measures the machine. It is called only for a user's file that lacks the keys in question.

    Attributes:
        version: that of TiKV: at first the tag of its image, which need not be one. Set it to what the program
            says before you ask for a configuration.
    """

    def __init__(
        self, options: DockerOptions, needs: RunNeeds, find_limits: Callable[[], MachineLimits] = MachineLimits
    ) -> None:
        self._options = options
        self._needs = needs
        self._find_limits = functools.cache(find_limits)
        self.version = options.version

    @functools.cached_property
    def _given(self) -> dict[str, Any]:
        """The user's settings; none without a file."""
        return plain_settings(self._options, "tikv") if self._options.kv_config else {}

    @functools.cached_property
    def _chosen(self) -> Table:
        """The TiKV settings of the user's file or else ours, with the overrides of options such as ``--deep``."""
        layers = store_layers(self._options).values()
        return functools.reduce(laid_over, layers, plain_settings(self._options, "tikv"))

    @functools.cached_property
    def _given_for_pd(self) -> dict[str, Any] | UsageError:
        """The user's settings of PD, or why we cannot read them. PD then gets the file as it is, and judges it."""
        try:
            return plain_settings(self._options, "pd") if self._options.pd_config else {}
        except UsageError as error:
            return error

    @functools.cached_property
    def _fitted(self) -> dict[str, Fitted]:
        """The user's settings by role, with paths, addresses and logs that fit a cluster in Docker."""
        of_pd = {} if isinstance(self._given_for_pd, UsageError) else self._given_for_pd
        return {"tikv": fit_settings("tikv", self._given), "pd": fit_settings("pd", of_pd)}

    def config(self, role: str) -> bytes:
        """Return the configuration file of a server."""
        settings, changes = self._fitted[role]
        return config_of(self._options, role, [*self.added(), *self.varied()], settings if changes else None)

    def files(self, role: str) -> dict[str, bytes]:
        """Return the other files that a server needs before it starts, by their paths."""
        return self._fitted[role].files()

    def public_settings(self, role: str) -> list[str]:
        """Return a server's configuration as lines of TOML, without the table ``security``, which may have secrets."""
        try:
            table = parse_toml(self.config(role).decode("utf-8-sig", "replace"), "the configuration")
        except QuorumquakeError as error:  # a server may accept a file that is beyond our limits
            return [f"# {error}"]
        return as_lines({key: value for key, value in each_setting(table) if not key.startswith("security.")})

    def timers(self) -> Timers:
        """Return the timers that decide the bound for stalls."""
        return timers_of(self._chosen, self._fitted["pd"].settings)

    def serves_only_raw_keys(self) -> bool:
        """Return whether the stores refuse transactions."""
        return bool(value_at(self._chosen, "storage.enable-ttl")) and value_at(self._chosen, "storage.api-version") != 2

    def why_no_drift(self) -> str:
        """Return why clock drift would make the stores' leader leases unsafe; empty if it would not.

        If the user's file sets no lease, the run gets one that is short enough.
        """
        return "" if self._lacks(leases.LEASE) else leases.why_no_drift(self._chosen)

    def why_too_many_files(self) -> str:
        """Return a sentence if a store certainly wants more open files than it may have; else nothing."""
        added = {key: value for settings in self._additions.values() for key, value in settings.items()}
        needed = self._files_needed(added, has_titan=value_at(self._chosen, _TITAN, default=False))
        limit = self._find_limits().open_files
        if limit is None or needed <= limit:
            return ""
        return f"{_KV_FILES} and {_RAFT_FILES} need {needed:,} open files, and a container may have {limit:,} here"

    def varied(self) -> list[str]:
        """Return the random TiKV settings for ``--vary-settings`` as lines of TOML; empty without that option."""
        if self._needs.seed is None:
            return []
        given = laid_over(self._given, {"storage": self._chosen.get("storage", {})})
        has_short_log = value_at(self._chosen, LOG_LIMIT) == SHORT_LOG
        drawn = draw_settings(
            self._needs.seed,
            given,
            varies_log=has_short_log and self._needs.raft_faults,
            has_outages=self._needs.outages,
        )
        return as_lines({key: each for key, each in drawn.items() if can_vary(self.version, key)})

    def added(self) -> list[str]:
        """Return the lines of TOML that are added to the user's file."""
        return [line for settings in self._additions.values() for line in as_lines(settings)]

    def overridden(self) -> dict[str, list[str]]:
        """Return for each option the user's keys that it changes, with both values."""
        found: dict[str, list[str]] = {}
        for option, layer in store_layers(self._options).items():
            for key, value in each_setting(layer):
                is_in_force = value_at(self._chosen, key) == value  # a later option may override it again
                if is_in_force and not lacks(self.version, key) and (own := value_at(self._given, key, value)) != value:
                    change = f"{key} = {toml_value(value)} instead of {toml_value(own)}"
                    found.setdefault(option, []).append(change)
        return found

    def notes(self) -> list[str]:
        """Return messages for the user on settings that were added or overridden, and on ignored or risky ones."""
        file = self._options.kv_config or "the settings of the stores"
        notes = [
            f"added to {file}, because {why}: {', '.join(as_lines(each))}" for why, each in self._additions.items()
        ]
        notes += [f"{option} changes keys of {file}: {', '.join(each)}" for option, each in self.overridden().items()]
        for role, name in (("tikv", file), ("pd", self._options.pd_config)):
            reasons = self._fitted[role].by_reason().items()
            notes += [f"changed in {name}, because {why}: {', '.join(each)}" for why, each in reasons]
        if self._options.pd_config and SINGLE_CHANGES in (self._options.small_limits or ""):
            notes.append(f"--small-limits overrides {self._options.pd_config} with enable-joint-consensus = false")
        if self._needs.lost_store:
            notes += self._notes_on_lost_store()
        if isinstance(self._given_for_pd, UsageError):
            notes.append(f"warning: PD gets its paths, addresses and logs unchecked, because {self._given_for_pd}")
        notes += [f"warning: {each}" for each in self.release_warnings()]
        if replicas_of(self._options) == 1 and self._needs.store_faults:
            notes.append(f"warning: {ONE_REPLICA}")
        return notes

    def release_warnings(self) -> list[str]:
        """Return sentences on the limits that this version ignores, and on a known bug that the user's file allows."""
        bugs = bug_notices(self.version, self._chosen) if self._options.kv_config else []
        return [*limit_notices(self.version, self._options.small_limits), *bugs]

    def _notes_on_lost_store(self) -> list[str]:
        options = self._options
        notes = []
        if keys := [key for key in replacement_timers(self._chosen) if value_at(self._given, key) is not None]:
            notes.append(f"the outage replaces the values in {options.kv_config} of {', '.join(keys)}")
        if options.pd_config:
            notes.append(f'the outage overrides {options.pd_config} with {STORE_DOWN_TIME} = "{SHORT_DOWN_TIME}"')
        return notes

    def describe(self) -> dict[str, list[str]]:
        """Return the settings that differ from the user's file or ours, for the run folder."""
        by_options = [change for changes in self.overridden().values() for change in changes]
        by_rules = {role: [change.describe() for change in each.changes] for role, each in self._fitted.items()}
        found = {
            "added_settings": self.added(),
            "overridden_settings": by_options + by_rules["tikv"],
            "overridden_pd_settings": by_rules["pd"],
            "varied_settings": self.varied(),
            "release_warnings": self.release_warnings(),
        }
        return {name: lines for name, lines in found.items() if lines}

    def _lacks(self, key: str) -> bool:
        return value_at(self._chosen, key) is None

    @property
    def _additions(self) -> dict[str, dict[str, Any]]:
        """The settings that the run needs and the user's TiKV configuration lacks, grouped by the reason."""
        found: dict[str, dict[str, Any]] = {}
        last = self._needs.later_version or self.version
        if self._needs.churn and self._lacks(_SMALLEST_INGESTED) and not lacks(last, _SMALLEST_INGESTED):
            found["small snapshots would not be ingested as files"] = {_SMALLEST_INGESTED: "0KB"}
        if self._needs.lost_store:  # they depend on each other, so they also replace the user's values
            found["PD must replace a store's replicas within one outage"] = replacement_timers(self._chosen)
        if not self._options.kv_config:
            return found | (settings_against_bugs(self.version) or settings_against_bugs(last))
        found |= self._for_open_files() | self._for_free_space()
        if value_at(self._chosen, "storage.api-version") == 2 and self._lacks("storage.enable-ttl"):
            found["API version 2 requires it"] = {"storage.enable-ttl": True}
        if self._needs.stale_reads and self._lacks("resolved-ts.advance-ts-interval"):
            found["replicas could not answer stale reads"] = {"resolved-ts.advance-ts-interval": "1s"}
        if self._needs.drift and self._lacks(leases.LEASE) and leases.why_no_drift(self._chosen):
            lease = f"{leases.longest_safe_lease_ms(self._chosen)}ms"
            found["a longer lease is not safe while clocks drift"] = {leases.LEASE: lease}
        return found

    def _for_open_files(self) -> dict[str, dict[str, Any]]:
        open_keys = [key for key in (_KV_FILES, _RAFT_FILES) if self._lacks(key)]
        if not open_keys or (limit := self._find_limits().open_files) is None:
            return {}
        may_have_titan = value_at(self._chosen, _TITAN, not refuses_titan(self._chosen))
        added: dict[str, Any] = {}
        for key in open_keys:
            if self._files_needed(added, has_titan=may_have_titan) > limit:
                added[key] = _FEW_FILES
        return {f"a container may open only {limit:,} files here": added} if added else {}

    def _files_needed(self, added: Table, *, has_titan: bool) -> int:
        numbers = [value_at(self._chosen, key, added.get(key, _DEFAULT_FILES)) for key in (_KV_FILES, _RAFT_FILES)]
        kv_files, raft_files = (each if isinstance(each, int) else 0 for each in numbers)  # TiKV refuses another type
        return kv_files * (2 if has_titan else 1) + raft_files + _OTHER_FILES

    def _for_free_space(self) -> dict[str, dict[str, Any]]:
        if self._options.disks or not self._lacks("storage.reserve-space"):  # such disks are as large as needed
            return {}
        limits = self._find_limits()
        reserve = max(_DEFAULT_RESERVE, limits.disk_size // 20)
        if limits.free_space is None or limits.free_space > reserve + self._options.kv * reserve // 5 + _ROOM:
            return {}
        return {f"Docker's disk has only {limits.free_space / 1e9:.1f} GB free": {"storage.reserve-space": "0MB"}}
