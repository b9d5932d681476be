"""Says what planned runs will test, and which faults they lack, so that no default fault disappears silently."""

from collections.abc import Iterable, Sequence

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import notes_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.text import listed
from quorumquake.harness.run.plan import Plan
from quorumquake.harness.run.stored import features_of
from quorumquake.reports.terminal.console import say, say_notes
from quorumquake.reports.words.run_facts import planted_bug, planted_words
from quorumquake.reports.words.verdicts import left_out_words, tested_cluster


def announce_notes(clusters: Iterable[Cluster], specs: Iterable[RunSpec] = ()) -> None:
    """Print what the user must know about these clusters and the features of these runs. Each note appears once."""
    say_notes(notes_of(clusters))
    features = (feature for spec in specs for feature in features_of(spec).each)
    for note in dict.fromkeys(note for feature in features for note in feature.notes()):
        say(note)


def skipped_faults(plans: Iterable[Plan]) -> list[str]:
    """Return distinct phrases with the faults that real clusters lack, and the reasons."""
    return list(dict.fromkeys(plan.selection.describe_skipped() for plan in plans if plan.skipped_faults))


def announce_skipped_faults(plans: Iterable[Plan]) -> None:
    """Print the ``skipped_faults``."""
    for skipped in skipped_faults(plans):
        say(f"faults that are not available here: {skipped}")


def announce_left_out(plan: Plan, name: str = "") -> None:
    """Print the faults for which a run has no time, after its ``name``. They depend on its seed."""
    if plan.spec.left_out:
        say(f"{name and f'{name}: '}{left_out_words(plan.spec.left_out)}")


def tested_words(specs: Sequence[RunSpec]) -> str:
    """Name the workloads of runs on one cluster, that cluster and its images: ``bank on a simulated cluster``.

    The name that the user gave the runs follows the workloads.
    """
    workloads = listed(list(dict.fromkeys(spec.workload for spec in specs)))
    name = specs[0].name and f' ("{specs[0].name}")'
    return " on ".join(filter(None, (workloads + name, cluster_words(specs))))


def cluster_words(specs: Sequence[RunSpec]) -> str:
    """Name the cluster of these runs, its images if the harness starts it, and a planted bug; empty if unknown."""
    words = tested_cluster(specs[0].cluster).removeprefix(" on ")
    if docker := specs[0].docker:
        tags = listed(list(dict.fromkeys(tag for spec in specs for tag in spec.releases)))
        of_tidb = (tag for spec in specs if spec.docker for tag in (spec.docker.tag_of("tidb"), *spec.releases[1:]))
        on_top = f", {docker.tidb_image} at {listed(list(dict.fromkeys(of_tidb)))}" if docker.tidb else ""
        words += f" ({docker.kv_image} and {docker.pd_image} at {tags}{on_top})"
    return words and words + planted_words(planted_bug(spec.bug, spec.workload_options) for spec in specs)
