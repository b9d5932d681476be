"""The options flow one way: only the edges of the harness read the derived fields of a spec, or change a spec.

The guard recognises a spec by its name or by the annotation of a parameter. Code that takes ``RunOptions`` cannot read
a derived field at all, which the type checker verifies.
"""

import ast
import dataclasses
import re

import pytest

from quorumquake.harness.config.options import RunOptions, RunSpec
from tests.harness.features.test_guard import FOLDERS, ROOT

OPTIONS = {field.name for field in dataclasses.fields(RunOptions)}
DERIVED = {field.name for field in dataclasses.fields(RunSpec)} - OPTIONS | {"asked_nemeses"}

# Each entry is the start of "path:function" or "path:Class.method".
MAY_READ = (
    # A spec comes in.
    "harness/config/fault_choice.py:FaultChoice.of",
    "harness/run/plan.py:_chosen_faults",
    "harness/run/scenario.py:read_scenario",
    "harness/run/scenario.py:spec_to_repeat",
    "harness/cli/commands.py:_spec_for_replay",
    # A feature is made from a spec, and reads its own field.
    "harness/drill/feature.py:Drill.join",
    "harness/features/added_commits.py:AddedCommits.applies",
    "harness/features/asked_setup.py:AskedSetup._unmet_limits",
    "harness/features/extension.py:Extension.applies",
    "harness/features/known.py:",
    "harness/features/payment_rate.py:PaymentRate.notes",
    # A stored run is checked.
    "harness/check/",
    "harness/recorded_check.py:AdvisoryCheck.amend",
    "harness/other_systems/sql",
    "harness/deep/feature.py:Deep.amend",
    "harness/compare/command.py:_test_of",
    "harness/compare/command.py:_drawn_recoveries",
    # A run is described to the user.
    "harness/cli/run_printing.py:announce_load",
    "harness/campaigns/missing_faults.py:announce_left_out",
    "harness/run/plan.py:unused_modes",
    "harness/run/scenario.py:scenario_text",
    "harness/live/feature.py:Live._snapshot",
)
MAY_REPLACE = (
    # A spec comes in from a file, with the changes of the user.
    "harness/cli/commands.py:_spec_for_replay",
    "harness/cli/commands.py:_with_seed",
    "harness/cli/commands.py:_read_aloud",
    "harness/cli/commands.py:_failing_at_reported",
    "harness/cli/commands.py:shrink",
    "harness/run/scenario.py:read_scenario",
    "harness/run/scenario.py:spec_to_repeat",
    "harness/run/scenario_rates.py:with_rates",
    "harness/lab/plan.py:lab_spec",
    "harness/run/credentials.py:",
    "harness/run/stored.py:check_under",
    "harness/check/stored_run.py:read_spec",
    "harness/run/stored_code.py:with_same_trust",
    # A spec is stored, or sent to the client processes.
    "harness/run/plan.py:plan_run",
    "harness/other_systems/sql.py:SqlDatabase.identify",
    "harness/run/scenario.py:scenario_of",
    "harness/lab/experiment.py:Experiment.scenario",
    "harness/workers/pool.py:WorkerPool.__init__",
    # The command's page watches a run.
    "harness/run/run.py:run",
    # A campaign makes a variant of a run.
    "harness/campaigns/",
    "harness/drill/command.py:",
    "harness/drill/disaster/rounds.py:",
    "harness/drill/plan.py:",
    "harness/explore/",
    "harness/fuzz/",
    "harness/gate/",
    "harness/guarantees/",
    "harness/shrink/",
    "harness/selftest/",
    "harness/test_driver/",
    # This spec describes a container, not a run.
    "cluster/tikv_in_docker/containers.py:ContainerCluster._host",
    "cluster/hosts/docker/host.py:DockerHost._replace",
    "cluster/hosts/docker/host.py:DockerHost.renew",
)


def definitions(body, prefix):
    """Yield the place and the node of each function, method and other statement of a module."""
    for node in body:
        if isinstance(node, ast.ClassDef):
            yield from definitions(node.body, f"{prefix}{node.name}.")
        elif not isinstance(node, ast.TypeAlias):
            yield prefix + getattr(node, "name", ""), node


def uses_of_specs(definition):
    """Yield "read" for each read of a derived field, and "replace" for each changed copy of a spec."""
    nodes = list(ast.walk(definition))
    parameters = {node.arg for node in nodes if isinstance(node, ast.arg) and "RunSpec" in ast.unparse(node)}

    def is_spec(node):
        name = ast.unparse(node.func if isinstance(node, ast.Call) else node)
        return name in parameters or name.endswith(("spec", "spec_of"))

    for node in nodes:
        match node:
            case ast.Attribute(value, name) | ast.Call(ast.Name("getattr"), [value, ast.Constant(name), *_]):
                if (name in DERIVED and is_spec(value)) or (name == "of" and ast.unparse(value) == "FaultChoice"):
                    yield "read"
            case ast.Call(ast.Name("replace") | ast.Attribute(attr="replace"), [value]) if is_spec(value):
                yield "replace"


@pytest.fixture(scope="module")
def places():
    found = {"read": set(), "replace": set()}
    for file in (file for folder in FOLDERS for file in (ROOT / folder).rglob("*.py")):
        text = file.read_text()
        if re.search(r"[sS]pec(_of)?\b|FaultChoice", text):
            for place, node in definitions(ast.parse(text).body, f"{file.relative_to(ROOT).as_posix()}:"):
                for use in uses_of_specs(node):
                    found[use].add(place)
    return found


@pytest.mark.long
@pytest.mark.parametrize(("use", "edges"), [("read", MAY_READ), ("replace", MAY_REPLACE)])
def test_only_the_edges_read_derived_fields_or_change_a_spec(places, use, edges):
    inside = [place for place in places[use] if not place.startswith(edges)]
    assert not inside, "take RunOptions, and pass the derived value as an argument"
    unused = [edge for edge in edges if not any(place.startswith(edge) for place in places[use])]
    assert not unused, "remove these entries"


@pytest.mark.parametrize(
    ("code", "uses"),
    [
        ("plan.spec.left_out", ["read"]),
        ("self._spec.needs_overlap", ["read"]),
        ("read_spec(folder).server", ["read"]),
        ("getattr(spec, 'extends')", ["read"]),
        ("def f(parent: RunSpec): return parent.added", ["read"]),
        ("FaultChoice.of(parent)", ["read"]),
        ("dataclasses.replace(spec, seed=1)", ["replace"]),
        ("replace(self._spec, **changes)", ["replace"]),
        ("spec.seed, session.server, choice.left_out", []),
        ("replace(Access.of(spec), names=names)", []),
    ],
)
def test_the_guard_tells_specs_from_other_values(code, uses):
    assert list(uses_of_specs(ast.parse(code))) == uses
