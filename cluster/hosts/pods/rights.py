"""The rights that a run needs in the namespace. ``new k8s`` writes them, and each run checks them before it starts."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable
from typing import Final

from quorumquake.cluster.hosts.pods.api import Namespace
from quorumquake.cluster.hosts.pods.helpers import NAME
from quorumquake.harness.core.errors import EnvironmentFailure

Right = tuple[str, str]  # a verb and a resource

STARTER: Final = f"{NAME}-starter"
_EXEC: Final = (("create", "pods/exec"), ("get", "pods/exec"))  # a WebSocket begins with GET
_WATCH: Final = (("list", "pods"), ("get", "pods/log"), ("list", "events"))
_NETWORK: Final = (("patch", "pods/ephemeralcontainers"), *_EXEC)
TO_START: Final = (("create", "jobs"), ("get", "jobs"), ("delete", "jobs"), *_WATCH, *_EXEC)
_OF_FAULTS: Final[dict[str, tuple[Right, ...]]] = {
    "partition": _NETWORK,
    "degrade": _NETWORK,
    "pause": (("create", "pods"), *_EXEC),
    "kill": (("create", "pods"), ("delete", "pods"), *_EXEC),
    "stop": (("delete", "pods"),),
}


def rights_of_job(needs: Collection[str]) -> dict[Right, str]:
    """Return the rights for these methods of ``Faults``, each with what needs it."""
    of_faults = {right: need for need, rights in _OF_FAULTS.items() if need in needs for right in rights}
    return dict.fromkeys(_WATCH, "a run") | of_faults


async def require_rights(space: Namespace, rights: dict[Right, str], who: str) -> None:
    """Raise an EnvironmentFailure that names the missing rights."""
    if missing := [right for right in rights if not await space.may(*right)]:
        purposes = " and ".join(dict.fromkeys(rights[right] for right in missing))
        raise EnvironmentFailure(
            f"for {purposes}, {who} needs the right to {', '.join(map(' '.join, missing))} in the namespace "
            f"{space.name}: `quorumquake new k8s {space.name}` writes the roles"
        )


def rights_text(namespace: str, needs: Collection[str]) -> str:
    """Return the service account and the roles as YAML."""

    def document(kind: str, name: str, *lines: str) -> str:
        version = "v1" if kind == "ServiceAccount" else "rbac.authorization.k8s.io/v1"
        metadata = f'metadata: {{name: {name}, namespace: "{namespace}"}}'
        return "\n".join([f"apiVersion: {version}", f"kind: {kind}", metadata, *lines, ""])

    subject = f'subjects: [{{kind: ServiceAccount, name: {NAME}, namespace: "{namespace}"}}]'
    role = f"roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: Role, name: {NAME}}}"
    return "---\n".join(
        [
            "# The account of the Job, and its rights.\n" + document("ServiceAccount", NAME),
            document("Role", NAME, *_rules(rights_of_job(needs))),
            document("RoleBinding", NAME, subject, role),
            "# The rights of the people who start runs.\n" + document("Role", STARTER, *_rules(TO_START)),
        ]
    )


def _rules(rights: Iterable[Right]) -> list[str]:
    verbs: dict[str, list[str]] = {}
    for verb, resource in rights:
        verbs.setdefault(resource, []).append(verb)
    groups = {resource: json.dumps(["batch" if resource == "jobs" else ""]) for resource in verbs}
    rules = [f"- {{apiGroups: {groups[r]}, resources: [{r}], verbs: [{', '.join(verbs[r])}]}}" for r in verbs]
    return ["rules:", *rules]
