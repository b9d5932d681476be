"""Only a feature reads its option.

An alias has to read the option somewhere, so this guard counts every read in the source, not only those in conditions.
The properties that may read an option are guarded like the option itself.
"""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
FOLDERS = ("harness", "workloads", "nemesis", "checkers", "reports", "cluster")

# The options and the properties made from them, by the path of the feature that may read them.
GUARDED = {
    "harness/deep/": {"deep", "kv_layers"},
    "harness/upgrade/": {"upgrade_to", "upgrade-to"},
    "harness/features/known.py": {"spec.accepted"},
}
# The other files that may read them.
ALLOWED = {
    # The set of faults in a command line; the property releases; the name of an option in its messages.
    "harness/config/options.py": {"deep", "upgrade_to", "upgrade-to"},
    "harness/config/docker_options.py": {"deep"},  # kv_layers, which names the file of settings
    "harness/config/given_options.py": {"deep"},  # copies it to DockerOptions, which is stored
    "nemesis/registry.py": {"deep"},  # the set of faults with the same name
    "harness/cli/parser.py": {"deep", "upgrade-to"},  # the commands that accept them
    "harness/config/command_options.py": {"upgrade-to"},  # a drill accepts it, and a lab does not
    "harness/cli/commands.py": {"spec.accepted"},  # a replay marks the entries that have expired
    "harness/gate/command.py": {"upgrade-to"},  # gives it to its runs
    "harness/drill/parts.py": {"upgrade-to"},  # gives it to no run with a disaster
    "harness/explore/rounds/deep_run.py": {"deep"},  # gives it to every round
    "harness/shrink/real/variants.py": {"deep", "upgrade-to"},  # gives them to the repeats, or not
    "harness/compare/conditions.py": {"upgrade-to"},  # may differ between the two sides
    "reports/index/rows.py": {"upgrade_to"},  # names an upgrade among the faults of a run
    "harness/guarantees/command.py": {"upgrade-to"},  # plans early, to refuse a short time limit
    "cluster/sim/cluster.py": {"deep"},  # the released name of its argument for quick elections
    "cluster/sim/bugs/scans.py": {"deep"},  # an option that a planted bug needs
    "cluster/sim/bugs/stalls.py": {"deep"},  # the same
    "harness/run/clusters.py": {"deep"},  # the default time limit needs the timers before a run has features
    "harness/run/scenario.py": {"upgrade-to"},  # refuses it on a cluster that cannot upgrade
    "cluster/tikv/topology/resize.py": {"deep"},  # the spare store, which only the topology can count
    # These load or list the files of settings, all in the same way.
    "cluster/tikv/setup/layout.py": {"deep", "kv_layers"},
    "cluster/tikv_in_docker/cluster.py": {"kv_layers"},
}


def names_read_by(node):
    match node:
        case ast.Attribute(ctx=ast.Load()):
            return {node.attr, ".".join(ast.unparse(node).split(".")[-2:]).lstrip("_")}
        case ast.Name(ctx=ast.Load()):
            return {node.id}
        case ast.Constant(value=str()):
            return {node.value}
        case ast.MatchClass():
            return set(node.kwd_attrs)
    return set()


def reads_in(path, text):
    """Return the guarded names that a source file reads outside their features."""
    guarded = {name for home, names in GUARDED.items() if not path.startswith(home) for name in names}
    if not re.search("|".join(guarded), text):
        return set()
    return {name for node in ast.walk(ast.parse(text)) for name in names_read_by(node) & guarded}


@pytest.mark.long
def test_only_a_feature_reads_its_option():
    paths = [file.relative_to(ROOT).as_posix() for folder in FOLDERS for file in (ROOT / folder).rglob("*.py")]
    found = {path: reads_in(path, (ROOT / path).read_text()) - ALLOWED.get(path, set()) for path in paths}
    assert not {path: names for path, names in found.items() if names}, "use a hook or a field of Settings"


@pytest.mark.parametrize(
    "code",
    [
        "if spec.deep: pass",
        "def config(deep): return A if deep else B",
        "quick = getattr(spec, 'deep')",
        "match spec:\n case RunSpec(deep=True): pass",
        "if self._spec.accepted: pass",
    ],
)
def test_the_guard_sees_branches_and_aliases(code):
    assert len(reads_in("harness/run/plan.py", code)) == 1
