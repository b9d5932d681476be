"""What a report says about its runs: the facts in its header, and the settings that applied."""

import datetime as dt
import re
import shlex
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, Final

from quorumquake.harness.config.cluster_choice import SIMULATED, parse_cluster
from quorumquake.harness.config.docker_options import OF_TIDB
from quorumquake.harness.config.options import LABELS, RUN, SERVERS
from quorumquake.harness.config.public_options import public_spec
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import RunFolder, read_if_sound
from quorumquake.harness.stored.spec import spec_content

DATE: Final = "date"
_STAMP: Final = re.compile(r"\d{8}T\d{6}Z")  # begins the name of a run folder
_NAME, _VALUE = 60, 220  # characters
_OPTIONS: Final = frozendict({
    name: option for name, option in (RUN | SERVERS).items() if name not in ("workload-opt", *LABELS)
})
# Their defaults say nothing of a run: SQL and services have no such modes, and some workloads choose their own.
_MODES: Final = ("commit", "read-from", "staleness")


def run_facts(folder: RunFolder) -> dict[str, str]:
    """Return the facts for a report's header by name: its name, date, cluster, versions, client and so on, if known."""
    spec = public_spec(spec_content(folder))
    about = _table(spec.get("description"))
    versions = _table(spec.get("versions"))
    simulated = about.get("kind") == "simulated"
    stores = store_versions(about.get("stores"))
    servers = {"TiKV": listed(sorted(set(filter(None, stores)))), "PD": about.get("pd_version")}
    servers["TiDB"] = _tidb_versions(about)
    programs = {**({} if simulated else servers), "quorumquake": versions.get("quorumquake")}
    facts = {
        **{name: str(spec.get(name) or "") for name in LABELS},
        DATE: _date(folder),
        "service": str(about.get("service", "")),
        "cluster": f"simulated, {count(len(stores), 'store')}" if simulated else _real_cluster(spec, len(stores)),
        "planted bug": planted_bug(spec.get("bug"), _table(spec.get("workload_options"))),
        "preload": str(about.get("preload", "")),
        "database": f"{about['server']} at {about.get('url')}" if "server" in about else "",
        "isolation": str(about.get("isolation", "")),
        "versions": ", ".join(f"{name} {str(version).lstrip('v')}" for name, version in programs.items() if version),
        "upgrade": f"to {upgrade}" if (upgrade := _table(about.get("upgrade")).get("to")) else "",
        "client": "HTTP" if "service" in about else "simulated" if simulated else _library(about, spec),
    }
    return {name: fact for name, fact in facts.items() if fact}


def planted_bug(bug: str | None, workload_options: Mapping[str, Any]) -> str:
    """Return the value of ``--bug`` that a run had; empty if none. A mistake is stored as an option of the workload."""
    mistake = workload_options.get("mistake", "none")
    return printable(str(bug or ("" if mistake == "none" else f"application:{mistake}")))


def planted_words(bugs: Iterable[str]) -> str:
    """Return `` with the planted bug NAME``, to follow the name of a cluster; empty if these runs have none."""
    names = list(dict.fromkeys(filter(None, bugs)))
    return f" with the planted {'bugs' if names[1:] else 'bug'} {listed(names)}" if names else ""


def label_words(facts: Mapping[str, Any]) -> str:
    """Return the name and the note among a run's facts, or in its spec, as one line; empty if it has neither."""
    return ": ".join(printable(facts[name]) for name in LABELS if facts.get(name))


def tested_build(folder: RunFolder) -> str:
    """Return a run's seed, and its servers if they are real: ``seed 7, on TiKV 8.5.4 in Docker``."""
    spec = spec_content(folder)
    about = _table(spec.get("description"))
    versions = sorted({version.lstrip("v") for version in store_versions(about.get("stores")) if version})
    tikv = f"TiKV {listed(versions)}" if versions and about.get("kind") != "simulated" else ""
    if tidb := _tidb_versions(about):
        tikv = f"TiDB {tidb} over {tikv}"
    cluster = parse_cluster(str(spec.get("cluster", "")))
    where = " in Docker" if cluster.new_servers else f" at {printable(spec.get('cluster', ''), _NAME)}"
    servers = about.get("server") or (tikv + where if tikv and cluster.title else tikv)
    return ", ".join(filter(None, (f"seed {spec['seed']}" if "seed" in spec else "", servers and f"on {servers}")))


def merged_facts(runs: Iterable[Mapping[str, str]]) -> dict[str, str]:
    """Merge the report headers of several runs: the dates into a range, other distinct values joined by ``;``."""
    found: dict[str, dict[str, None]] = {}
    for facts in runs:
        for name, fact in facts.items():
            found.setdefault(name, {})[fact] = None
    merged = {name: "; ".join(facts) for name, facts in found.items()}
    if dates := sorted(found.get(DATE, ())):
        merged[DATE] = dates[0] if len(dates) == 1 else f"{dates[0].removesuffix(' UTC')} to {dates[-1]}"
    return merged


def _date(folder: RunFolder) -> str:
    """Return when the run began. A simulated run has its date only in the name of its folder."""
    try:
        if match := _STAMP.match(folder.path.resolve().name):
            began = dt.datetime.strptime(match[0], "%Y%m%dT%H%M%S%z")
        else:
            origin = read_if_sound(folder.origin, dict[str, Any]) or {}
            began = dt.datetime.fromtimestamp(origin["epoch_ns"] // SECOND, dt.UTC)
    except LookupError, TypeError, ValueError, OverflowError, OSError:
        return ""
    return f"{began:%Y-%m-%d %H:%M} UTC"


def _real_cluster(spec: Mapping[str, Any], stores: int) -> str:
    about = _table(spec.get("description"))
    images = _table(about.get("images"))
    if images:
        roles = Counter(str(node).rstrip("0123456789") for node in _table(about.get("nodes")))
        if parse_cluster(str(spec.get("cluster"))).new_servers:  # the description omits destroyed nodes
            started = {role: _table(spec.get("docker")).get(role) for role in images}
            roles |= Counter({role: number for role, number in started.items() if type(number) is int})
        return f"Docker, {' and '.join(f'{roles[role]} x {image}' for role, image in images.items())}"
    addresses = about.get("pd")
    if not isinstance(addresses, list):
        return ""
    return f"pd://{','.join(map(str, addresses))}" + (f", {count(stores, 'store')}" if stores else "")


def _library(about: Mapping[str, Any], spec: Mapping[str, Any]) -> str:
    """Return the name of the run's client library, and in brackets why a release before 0.8.0 chose it, if it did."""
    name = "SQL through TiDB" if spec.get("tidb_servers") else about.get("client", "")
    reason = spec.get("client_reason")
    return f"{name} ({reason})" if reason else str(name)


def _tidb_versions(about: Mapping[str, Any]) -> str:
    return listed(sorted({printable(str(version)) for version in _table(about.get("tidb")).values()}))


def store_versions(stores: Any) -> list[str]:
    """Return the version of each store. Clusters in Docker and others describe their stores in different ways."""
    if isinstance(stores, Mapping):
        return [str(version) for version in stores.values()]
    entries = stores if isinstance(stores, list) else []
    return [str(store.get("version", "")) if isinstance(store, Mapping) else "" for store in entries]


def _table(value: Any) -> Mapping[str, Any]:
    return value if isinstance(value, Mapping) else {}


def applied_settings(spec: Mapping[str, Any]) -> dict[str, dict[str, str]]:
    """Return the settings that applied to a run as text, by group title and then by name.

    ``spec`` is the content of ``spec.json`` of any release. Options without effect, such as ``nodes`` in Docker, are
    left out.
    """
    spec = public_spec(spec)
    values = {**spec, **_table(spec.get("docker"))}
    for field in ("topology", "placement_rules", "pd_priorities"):  # the description has the resulting cluster
        values[field] = _table(values.get(field)).get("file")
    idle = _options_without_effect(spec)
    options = {name: values.get(option.field) for name, option in _OPTIONS.items() if name not in idle}
    unused = {"client"} if spec.get("target") else set()
    if spec.get("nemesis"):
        unused.add("note")  # it says that no faults were injected
    groups = {
        "Options": {"workload": spec.get("workload"), **options},
        "Workload": _table(spec.get("workload_options")),
        "Cluster": {name: fact for name, fact in _table(spec.get("description")).items() if name not in unused},
        "Versions": _table(spec.get("versions")),
    }
    return {title: shown for title, table in groups.items() if (shown := _as_text(table))}


def applied_command(spec: Mapping[str, Any]) -> str:
    """Return the command that repeats the run, without options that had no effect and that it does not need."""
    command = str(public_spec(spec).get("command") or "")
    for name in _options_without_effect(spec):
        option = _OPTIONS[name]
        usual = option.off if option.default is None else option.read(option.default)
        if words := shlex.join(option.words(usual)):
            command = f"{command} ".replace(f" {words} ", " ", 1).removesuffix(" ")
    return command


def _options_without_effect(spec: Mapping[str, Any]) -> list[str]:
    """Return the names of the options that had no effect."""
    cluster = parse_cluster(str(spec.get("cluster", SIMULATED)))
    nemeses = spec.get("nemesis") if spec.get("faults") is None else None  # a scenario has its faults written out
    nemeses = nemeses if isinstance(nemeses, list) else []
    has_library = not spec.get("target")
    is_drawn = spec.get("operations") is None
    effects = {
        "nemesis-interval": bool(nemeses),
        "lease-step": "stale-lease" in nemeses,
        "rate": is_drawn,
        "client": has_library,
        "readback": has_library and is_drawn,
        "client-anomalies": has_library,
        "trace-url": not has_library,
        "set": bool(spec.get("set")),
        **dict.fromkeys(OF_TIDB, bool(_table(spec.get("docker")).get("tidb"))),
        **{name: spec.get(RUN[name].field) != RUN[name].off for name in _MODES},
    }
    effects["staleness"] |= spec.get("read_from") in ("stale", "mixed")
    return [name for name, option in _OPTIONS.items() if not option.applies(cluster) or not effects.get(name, True)]


def _as_text(table: Mapping[str, Any]) -> dict[str, str]:
    """Convert settings to printable text, and leave out the ones that are None, False or empty."""
    return {
        printable(name, _NAME): ", ".join(printable(item, _VALUE) for item in value) or "none"
        if isinstance(value, list | tuple)
        else printable(value, _VALUE).removesuffix(".0" if isinstance(value, float) else "")
        for name, value in table.items()
        if value is not None and value is not False and value != ""
    }
