"""The fault of tests/recipes/effect.md, which has a new effect and a new ability, on servers in Docker."""

import json

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import RunFolder, open_entries
from tests.support.docker.shell import TWO_NODES
from tests.support.recipes import commands, copy_of_source, follow, python, recipe


def test_the_fault_is_drawn_verified_and_undone_and_the_simulation_refuses_it(shell):
    tree = copy_of_source(shell.folder / "tree")
    section = recipe("effect")
    follow(tree, section)
    [command] = commands(section)
    done = python(tree, "-m", "quorumquake", *command, *TWO_NODES, *shell.images, "--time-limit", "15")
    assert done.returncode in (ExitCode.VALID, ExitCode.UNKNOWN), done.stdout + done.stderr  # a slow machine is unknown

    folder = RunFolder.open(tree / "runs" / "latest")
    ops = [json.loads(line) for line in folder.history.read_text().splitlines()]
    evidence = [op["value"].get("evidence") for op in ops if op.get("f") == "start-small-packets"]
    assert {"verified": True, "measured": {"mtu": 576}} in evidence
    assert '"mtu":1500' in folder.history.read_text()
    assert open_entries(folder.journal) == []

    refused = python(tree, "-m", "quorumquake", "run", "bank", "--nemesis", "small-packets")
    assert (refused.returncode, "set_mtu" in refused.stderr) == (ExitCode.ENVIRONMENT, True)
