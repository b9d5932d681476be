"""The placement rules of a new cluster, and which stores can satisfy them."""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import Final

from quorumquake.cluster.tikv.pd.locations import domain_of, location_of
from quorumquake.cluster.tikv.pd.two_sites import members_among, rules_of
from quorumquake.cluster.tikv.settings.values import value_at
from quorumquake.cluster.tikv.setup.layout import plain_settings
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.placement import Rule
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import count, escaped, listed, printable

_USES_RULES: Final = "replication.enable-placement-rules"


def rules_in_force(options: DockerOptions) -> list[Rule]:
    """Return the user's rules, or else those of the two sites; none if PD keeps its default rule."""
    if options.placement_rules:
        return options.placement_rules.rules
    return rules_of(options.sites) if options.sites else []


def labels_of_stores(options: DockerOptions) -> dict[str, dict[str, str]]:
    """Return the labels of each store."""
    return options.labels.stores if options.labels else {f"kv{number + 1}": {} for number in range(options.kv)}


def preferred_members(options: DockerOptions) -> list[str]:
    """Return the members of PD with the highest priority, to which the others hand over; none without priorities."""
    priorities = options.pd_priorities.by_member() if options.pd_priorities else {}
    return [member for member, priority in priorities.items() if priority == max(priorities.values())]


def stores_for[Store: Hashable](
    rules: Sequence[Rule], candidates: Callable[[Rule], Iterable[Store]]
) -> list[Store] | None:
    """Choose a store for each replica among the ``candidates`` of its rule, earlier ones first; None if too few."""
    taken: dict[Store, Rule] = {}

    def place(rule: Rule, tried: set[Store]) -> bool:
        own = list(candidates(rule))
        for store in sorted(own, key=taken.__contains__):
            if store not in tried:
                tried.add(store)
                if store not in taken or place(taken[store], tried):  # another replica can move
                    taken[store] = rule
                    return True
        return False

    return list(taken) if all(place(rule, set()) for rule in rules for _ in range(rule.count)) else None


def require_satisfiable(
    rules: Sequence[Rule], stores: Sequence[Mapping[str, str]], *, are_of_topology: bool = False
) -> None:
    """Raise a UsageError if stores with these labels cannot have all replicas of a region."""
    advice = "" if any(stores) else "; give the stores their labels with --topology or --zones"
    if are_of_topology:
        advice = "; the test omits offline stores and those with a label such as $mode, so remove a rule for them"
    for rule in rules:
        own = [labels for labels in stores if rule.admits(labels)]
        wants = printable(f"the rule {rule.id} wants {describe_rule(rule)}", 300)
        if len(own) < rule.count:
            raise UsageError(f"{wants}, but the cluster has {count(len(own), 'such store')}{advice}")
        if level := rule.isolation_level:
            keys = rule.location_labels or [level]
            if (places := len({domain_of(location_of(labels, keys), keys, level) for labels in own})) < rule.count:
                raise UsageError(f"{wants}, but its stores are in only {places}")
    if stores_for(rules, lambda rule: (index for index, labels in enumerate(stores) if rule.admits(labels))) is None:
        replicas = sum(rule.count for rule in rules)
        raise UsageError(f"the rules together need {replicas} different stores with their labels, and there are fewer")


def require_fitting(options: DockerOptions) -> None:
    """Raise a UsageError if the user's rules or priorities do not fit the servers."""
    if options.has_rules and value_at(plain_settings(options, "pd"), _USES_RULES) is False:
        raise UsageError(f"sites and placement rules need PD's {_USES_RULES}: add --set pd.{_USES_RULES}=true")
    if rules := options.placement_rules:
        with UsageError.at(rules):
            require_satisfiable(
                rules.rules, list(labels_of_stores(options).values()), are_of_topology=bool(options.topology)
            )
            if options.replicas != rules.voters:
                raise UsageError(f"it has {count(rules.voters, 'voter')}, but the cluster has {options.replicas}")
            if options.sites:
                _require_voters_of_sites(options, rules.rules)
    if (priorities := options.pd_priorities) and (members := len(priorities.values)) != options.pd:
        raise UsageError(f"{priorities} has {members} members of PD, and the cluster {options.pd}: add --pd {members}")
    if options.sites and (wrong := set(preferred_members(options)) & set(members_among(options.sites.second))):
        raise UsageError(
            f"{priorities} lets {min(wrong)} lead PD, which is in the second site; the members count in the order of "
            "their names, so rename them pd1, pd2 and so on, in the order of the topology"
        )


def _require_voters_of_sites(options: DockerOptions, rules: Sequence[Rule]) -> None:
    """The promises of DR Auto-Sync, and so the verdicts, hold only if each site has the voters that PD expects."""
    assert options.sites is not None
    stores, settings = labels_of_stores(options), options.sites.settings
    for site, nodes in (("primary", options.sites.first), ("dr", options.sites.second)):
        outside = [labels for store, labels in stores.items() if store not in nodes]
        voters = sum(rule.count for rule in rules if rule.role != "learner" and not any(map(rule.admits, outside)))
        if voters != (wanted := settings[f"{site}-replicas"]):
            raise UsageError(f"it keeps {count(voters, 'voter')} in {settings[site]}, but {site}-replicas is {wanted}")


def describe_rule(rule: Rule) -> str:
    """Return a phrase such as ``2 voters where site is east``."""
    where = f" where {' and '.join(map(str, rule.label_constraints))}" if rule.label_constraints else ""
    apart = f", each in another {rule.isolation_level}" if rule.isolation_level else ""
    return count(rule.count, rule.role) + where + apart


def describe_placement(options: DockerOptions) -> list[str]:
    """Return notes for the user on the sites, the rules and the priorities."""
    notes = []
    if sites := options.sites:
        first, second = sites.settings["primary"], sites.settings["dr"]
        notes.append(escaped(f"DR Auto-Sync: {listed(sites.first)} in {first}; {listed(sites.second)} in {second}"))
    if rules := rules_in_force(options):
        lines = (escaped(f"  {describe_rule(rule)}") for rule in rules)
        notes.append("\n".join(["placement rules for each region:", *lines]))
    if (given := options.placement_rules) and given.left_out:
        notes.append(escaped(f"left out of {given}: {count(len(given.left_out), 'rule')} for TiFlash"))
    if priorities := options.pd_priorities:
        values = ", ".join(f"{member} has {value}" for member, value in priorities.by_member().items())
        notes.append(escaped(f"priorities of PD's members, in the order of their names in {priorities}: {values}"))
    return notes
