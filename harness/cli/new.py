"""``quorumquake new``: writes files to begin with: a workload, a scenario, examples, or the rights on Kubernetes."""

import importlib.util
import keyword
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from quorumquake.harness.config.cluster_choice import KUBERNETES_NAME
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.system.install_hint import install_hint
lazy from quorumquake.cluster.hosts.pods.job import STARTER, rights_text
lazy from quorumquake.harness.drill.own_rows import OWN_ROWS
lazy from quorumquake.nemesis.registry import NEMESES, NemesisOption

_EXAMPLES: Final = Path(__file__).parents[2] / "examples"  # a link in a checkout, a copy in a wheel


def new_workload(name: str, folder: Path) -> str:
    """Write a workload and its test to ``folder``; return the next steps.

    Args:
        name: the name of the workload, such as ``ticket-sales`` or ``TicketSales``.
        folder: where the files go.

    Raises:
        UsageError: the name cannot be that of a module, or a file exists.
    """
    words = re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z0-9]+", name)
    module = "_".join(words).lower()
    if not re.fullmatch(r"[A-Za-z][A-Za-z0-9_-]*", name) or keyword.iskeyword(module):
        raise UsageError(f"the name of a workload must be one such as ticket-sales, not {name!r}")
    files = {folder / f"{prefix}{module}.py": _EXAMPLES / f"{prefix}tickets.py" for prefix in ("", "test_")}
    for path in files:
        if path.exists():
            raise UsageError(f"{path.name} exists already: choose another name")
    if importlib.util.find_spec(module):  # it would be imported in place of the new file
        raise UsageError(f"an installed package or Python itself has a module {module}: choose another name")
    class_name = "".join(word[0].upper() + word[1:] for word in words)
    for path, example in files.items():
        text = example.read_text(encoding="utf-8").replace("tickets:", f"{module}:")
        with path.open("x", encoding="utf-8") as file:
            file.write(re.sub(r"\bTickets\b", class_name, text))
    return f"""\
{module}.py has a workload that works, and test_{module}.py tests it:

    quorumquake run {module}:{class_name} --deep
    quorumquake run {module}:{class_name} --bug skip-write-conflict --seed 1
    pytest test_{module}.py

The second command has a planted bug, and must find an anomaly.
The last one needs pytest: {install_hint("pytest")}"""


def new_scenario(name: str, folder: Path) -> str:
    """Write one of the drill's own rows to ``folder``; return the next steps.

    Raises:
        UsageError: there is no such row, or the file exists.
    """
    require_names("row", [name], OWN_ROWS)
    path = folder / OWN_ROWS[name].name
    if path.exists():
        raise UsageError(f"{path.name} exists already: remove it, or run this command in another folder")
    path.write_bytes(OWN_ROWS[name].read_bytes())
    return f"""\
{path.name} describes the row {name}. Edit it, and rename the file to name your own row. Then try it:

    quorumquake drill --scenario {path.name} --dry-run
    quorumquake drill --scenario {path.name} --cluster docker"""


def new_k8s(namespace: str, nemeses: Sequence[str], folder: Path) -> str:
    """Write a YAML file with the Kubernetes roles for ``nemeses`` to ``folder``; return the next steps.

    Raises:
        UsageError: a name is wrong, or the file exists.
    """
    if not KUBERNETES_NAME.fullmatch(namespace):
        raise UsageError(f"the name of a namespace has small letters, digits and dashes, unlike {namespace!r}")
    option = NemesisOption.of(nemeses)
    names = option.take_away(NEMESES) if option.base else option.named
    needs = {need for name in names for fault in NEMESES[name].faults for need in fault.needs}
    path = folder / f"quorumquake-{namespace}.yaml"
    if path.exists():
        raise UsageError(f"{path.name} exists already: remove it, or run this command in another folder")
    path.write_text(rights_text(namespace, needs), encoding="utf-8")
    return f"""\
{path.name} has the rights of the Job, and a role for those who start it:

    kubectl apply -f {path.name}
    kubectl -n {namespace} create rolebinding {STARTER} --role {STARTER} --user USER
    quorumquake run bank --cluster k8s://{namespace}/NAME --image IMAGE --nemesis FAULTS"""


def new_examples(folder: Path) -> str:
    """Copy the examples to ``examples`` in ``folder``; return the next steps.

    Raises:
        UsageError: ``examples`` exists already.
    """
    target = folder / _EXAMPLES.name
    try:
        target.mkdir()
    except FileExistsError:
        raise UsageError(f"{target} exists already: run this command in another folder") from None
    patterns = ("*", "*/*", "*/settings/*")  # not all files, because a checkout may have run folders there
    for source in (file for pattern in patterns for file in _EXAMPLES.glob(pattern)):
        if source.suffix in (".py", ".toml", ".json", ".yaml", ".sh", ".go", ".mod", ".sum"):
            copy = target / source.relative_to(_EXAMPLES)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(source.read_bytes())
    return f"""\
examples/ has the files that the documentation uses. Run them from this folder:

    quorumquake run bank --config examples/quorumquake.toml
    quorumquake run examples.tickets:Tickets --deep
    quorumquake run http --target asgi:examples.payments.app:app --mapping examples/payments/payments.toml

The last one needs more packages: {install_hint(extra="examples")}"""
