"""Builds the configuration of new servers, and reports how it differs from the user's files.

The keys in a user's file stay as they are, unless an option or a rule in ``fitted_settings.py`` overrides them. The
harness adds only keys without which this machine or this run cannot work.
"""

import functools
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from quorumquake.cluster.hosts.host import MachineLimits
from quorumquake.cluster.tikv.releases import lacks
from quorumquake.cluster.tikv.settings import leases
from quorumquake.cluster.tikv.settings.machine_limits import for_free_space, for_open_files, why_too_many_files
from quorumquake.cluster.tikv.settings.machine_share import FEWEST_THREADS, for_write_buffers, is_pool
from quorumquake.cluster.tikv.settings.outages import SHORT_DOWN_TIME, STORE_DOWN_TIME, replacement_timers
from quorumquake.cluster.tikv.settings.refused import why_refused
from quorumquake.cluster.tikv.settings.timers import timers_of
from quorumquake.cluster.tikv.settings.values import Table, as_lines, each_setting, laid_over, table_of, value_at
from quorumquake.cluster.tikv.settings.varied import LOG_LIMIT, SHORT_LOG, UNPERSISTED_LIMIT, can_vary, draw_settings
from quorumquake.cluster.tikv.setup.fitted_settings import Fitted, fit_settings
from quorumquake.cluster.tikv.setup.layout import config_of, plain_settings, replicas_of, store_layers
from quorumquake.cluster.tikv.setup.release_notices import bug_notices, limit_notices, settings_against_bugs
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.server_settings import settings_of_role
from quorumquake.harness.config.small_limits import SINGLE_CHANGES
from quorumquake.harness.config.toml_file import parse_toml, toml_value
from quorumquake.harness.core.errors import QuorumquakeError
from quorumquake.harness.records.stalls.bound import Timers

ONE_REPLICA: Final = (
    "max-replicas is 1, so each fault of a store takes its regions away: the run tests no replication, and may show "
    "too little"
)
_LONG_LIST: Final = 10  # from this many settings on, a note omits the additions to our own file
_SMALLEST_INGESTED: Final = "server.snap-min-ingest-size"  # 2 MB by default, which is more than our regions have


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
        only_new: no known bug may fail the run.
        of_checks: for each reason, a function that takes the chosen settings and returns the overrides of a check.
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
    only_new: bool = False
    of_checks: Mapping[str, Callable[[Table], dict[str, Any]]] = frozendict()


class StoreSetup:
    """Decides the settings of the servers in a new cluster. All methods raise like ``layout.config_of``.

    Args:
        options: the options of the cluster.
        needs: what the run needs of its stores.
        find_limits: measures the machine. It is called only for a user's file that lacks the keys in question.

    Attributes:
        version: TiKV's version; at first the tag of its image, which can be any word. Set it to what the program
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
        return plain_settings(self._options, "tikv") if self._options.files_of("tikv") else {}

    @functools.cached_property
    def _set(self) -> dict[str, Any]:
        """The TiKV settings of ``--set``, by their keys."""
        return settings_of_role(self._options.set, "tikv")

    @functools.cached_property
    def _chosen(self) -> Table:
        """The TiKV settings of the user's file or else ours, with the overrides of options such as ``--deep``."""
        layers = store_layers(self._options).values()
        return functools.reduce(laid_over, layers, plain_settings(self._options, "tikv"))

    @functools.cached_property
    def _fitted(self) -> dict[str, Fitted]:
        """The user's settings by role, with paths, addresses and logs that fit a cluster in Docker."""
        options = self._options
        given = {role: plain_settings(options, role) if options.sources_of(role) else {} for role in options.counts}
        return {role: fit_settings(role, settings) for role, settings in (given | {"tikv": self._given}).items()}

    def config(self, role: str, labels: Table | None = None) -> bytes:
        """Return the configuration file of a server. A store also gets the ``labels``."""
        settings, changes = self._fitted[role]
        on_top = [*self.added(), *self.varied(), *as_lines({"server.labels": labels} if labels else {})]
        config = config_of(self._options, role, on_top, settings if changes else None)
        has_comments = self._options.files_of(role) and b"#" in config  # they may have credentials
        return config_of(self._options, role, on_top, settings) if has_comments else config

    def files(self, role: str) -> dict[str, bytes]:
        """Return the other files that a server needs before it starts, by their paths."""
        return self._fitted[role].files()

    def public_settings(self, role: str) -> list[str]:
        """Return a server's configuration as lines of TOML, without the table ``security``, which may have secrets."""
        try:
            table = self.settings_in_file(role)
        except QuorumquakeError as error:  # a server may accept a file that is beyond our limits
            return [f"# {error}"]
        return as_lines({key: value for key, value in each_setting(table) if not key.startswith("security.")})

    def timers(self) -> Timers:
        """Return the timers that decide the bound for stalls."""
        return timers_of(self._chosen, self._fitted["pd"].settings)

    def settings_in_file(self, role: str) -> Table:
        """Return the settings in the file that a server gets."""
        return parse_toml(self.config(role), "the configuration")

    def serves_only_raw_keys(self) -> bool:
        """Return whether the stores refuse transactions."""
        return bool(value_at(self._chosen, "storage.enable-ttl")) and value_at(self._chosen, "storage.api-version") != 2

    def why_refused(self) -> str:
        """Return what TiKV would refuse in these settings; empty if we know of nothing."""
        return why_refused(self._chosen, self.version)

    def why_added(self, key: str) -> str:
        """Return why the run adds this key to the stores' settings; empty if it does not."""
        return next((why for why, settings in self._additions.items() if key in settings), "")

    def why_no_drift(self) -> str:
        """Return why clock drift would make the stores' leader leases unsafe; empty if it would not.

        If the user's file sets no lease, the run gets one that is short enough.
        """
        return "" if self._lacks(leases.LEASE) else leases.why_no_drift(self._chosen)

    def why_too_many_files(self) -> str:
        """Return a sentence if a store certainly wants more open files than it may have; else nothing."""
        added = {key: value for settings in self._additions.values() for key, value in settings.items()}
        return why_too_many_files(self._chosen, added, self._find_limits())

    def varied(self) -> list[str]:
        """Return the random TiKV settings for ``--vary-settings`` as lines of TOML; empty without that option."""
        if self._needs.seed is None:
            return []
        given = laid_over(laid_over(self._given, table_of(self._set)), {"storage": self._chosen.get("storage", {})})
        has_short_log = value_at(self._chosen, LOG_LIMIT) == SHORT_LOG
        drawn = draw_settings(
            self._needs.seed,
            given,
            varies_log=has_short_log and self._needs.raft_faults,
            has_outages=self._needs.outages,
        )
        fixed = {key for settings in self._overrides_of_checks.values() for key in settings}
        drawn = {key: value for key, value in drawn.items() if key not in fixed and key not in self._set}
        if self._options.topology:
            drawn = {key: value for key, value in drawn.items() if not is_pool(key) or value >= FEWEST_THREADS}
        return as_lines({key: value for key, value in drawn.items() if can_vary(self.version, key)})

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
        file = self._options.files_of("tikv") or "the settings of the stores"
        notes = [
            f"added to {file}, because {why}: {', '.join(as_lines(settings))}"
            for why, settings in self._additions.items()
            if self._given or len(settings) < _LONG_LIST  # the report lists them all
        ]
        notes += [f"{option} changes keys of {file}: {', '.join(keys)}" for option, keys in self.overridden().items()]
        pd_file = self._options.sources_of("pd")
        for role, name in (("tikv", file), ("pd", pd_file)):
            reasons = self._fitted[role].by_reason().items()
            notes += [f"changed in {name}, because {why}: {', '.join(changes)}" for why, changes in reasons]
        if pd_file and SINGLE_CHANGES in (self._options.small_limits or ""):
            notes.append(f"--small-limits overrides {pd_file} with enable-joint-consensus = false")
        if self._needs.lost_store:
            notes += self._notes_on_lost_store()
        notes += [f"warning: {warning}" for warning in self.release_warnings()]
        if replicas_of(self._options) == 1 and self._needs.store_faults:
            notes.append(f"warning: {ONE_REPLICA}")
        return notes

    def release_warnings(self) -> list[str]:
        """Return sentences on the limits that this version ignores, and on a known bug that the user's file allows."""
        bugs = [] if self._avoids_bugs else bug_notices(self.version, self._chosen)
        return [*limit_notices(self.version, self._options.small_limits), *bugs]

    def _notes_on_lost_store(self) -> list[str]:
        options = self._options
        notes = []
        if keys := [key for key in replacement_timers(self._chosen) if value_at(self._given, key) is not None]:
            notes.append(f"the outage replaces the values in {options.files_of('tikv')} of {', '.join(keys)}")
        if pd_file := options.sources_of("pd"):
            notes.append(f'the outage overrides {pd_file} with {STORE_DOWN_TIME} = "{SHORT_DOWN_TIME}"')
        return notes

    def describe(self) -> dict[str, list[str]]:
        """Return the settings that differ from the user's file or ours, for the run folder."""
        by_options = [change for changes in self.overridden().values() for change in changes]
        by_rules = {role: [change.describe() for change in fitted.changes] for role, fitted in self._fitted.items()}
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
    def _avoids_bugs(self) -> bool:
        """Whether the harness turns off a default with a known bug: in the user's settings only on request."""
        is_ours = not self._options.files_of("tikv") and UNPERSISTED_LIMIT not in self._set
        return is_ours or (self._needs.only_new and self._lacks(UNPERSISTED_LIMIT))

    @property
    def _overrides_of_checks(self) -> dict[str, dict[str, Any]]:
        return {why: settings(self._chosen) for why, settings in self._needs.of_checks.items()}

    @property
    def _additions(self) -> dict[str, dict[str, Any]]:
        """The settings that the run needs and the user's TiKV configuration lacks, grouped by the reason."""
        found: dict[str, dict[str, Any]] = {}
        last = self._needs.later_version or self.version
        if self._needs.churn and self._lacks(_SMALLEST_INGESTED) and not lacks(last, _SMALLEST_INGESTED):
            found["small snapshots would not be ingested as files"] = {_SMALLEST_INGESTED: "0KB"}
        if self._needs.lost_store:  # they depend on each other, so they also replace the user's values
            found["PD must replace a store's replicas within one outage"] = replacement_timers(self._chosen)
        found |= self._overrides_of_checks
        if self._avoids_bugs:
            found |= settings_against_bugs(self.version) or settings_against_bugs(last)
        return found | self._additions_to_file() if self._options.files_of("tikv") else found

    def _additions_to_file(self) -> dict[str, dict[str, Any]]:
        """Return the additions that only a user's file needs, because our own configuration has them already."""
        found = for_open_files(self._chosen, self._find_limits)
        found |= for_write_buffers(
            self._chosen, laid_over({} if self._options.topology else self._given, table_of(self._set))
        )
        if not self._options.disks:  # such disks are as large as needed
            found |= for_free_space(self._chosen, self._options.kv, self._find_limits)
        if value_at(self._chosen, "storage.api-version") == 2 and self._lacks("storage.enable-ttl"):
            found["API version 2 requires it"] = {"storage.enable-ttl": True}
        if self._needs.stale_reads and self._lacks("resolved-ts.advance-ts-interval"):
            found["replicas could not answer stale reads"] = {"resolved-ts.advance-ts-interval": "1s"}
        if self._needs.drift and self._lacks(leases.LEASE) and leases.why_no_drift(self._chosen):
            lease = f"{leases.longest_safe_lease_ms(self._chosen)}ms"
            found["a longer lease is not safe while clocks drift"] = {leases.LEASE: lease}
        return found
