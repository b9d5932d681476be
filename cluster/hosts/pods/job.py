"""The Job in which a run takes place, as the machine that starts it sees it. ``harness/in_job.py`` is its program.

A run needs rights in the namespace. ``new k8s`` writes them, and each run checks them before it starts.
"""

import asyncio
import contextlib
import hashlib
import json
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any, Final

from quorumquake.cluster.hosts.pods.api import Namespace, Pod, Refusal
from quorumquake.cluster.hosts.pods.helpers import NAME, START_S
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.system.aio import until

# The variables of its program.
ORDER: Final = "QUORUMQUAKE_ORDER"
OWN_POD: Final = "QUORUMQUAKE_POD"
OWN_UID: Final = "QUORUMQUAKE_POD_UID"

WORK: Final = "/var/lib/quorumquake"
ARCHIVE: Final = f"{WORK}/run.zip"
ENDED: Final = "the run has ended; its folder waits in " + ARCHIVE  # the last line of the program
SILENT_S: Final = 120.0  # for the API to answer again
FETCH_S: Final = 1800.0

Right = tuple[str, str]  # a verb and a resource

STARTER: Final = f"{NAME}-starter"
_EXEC: Final = (("create", "pods/exec"), ("get", "pods/exec"))  # a WebSocket begins with GET
_WATCH: Final = (("list", "pods"), ("get", "pods/log"), ("list", "events"))
_NETWORK: Final = (("patch", "pods/ephemeralcontainers"), *_EXEC)
TO_START: Final = (("create", "jobs"), ("get", "jobs"), ("delete", "jobs"), *_WATCH, *_EXEC)
_OF_FAULTS: Final[Mapping[str, tuple[Right, ...]]] = frozendict({
    "partition": _NETWORK,
    "degrade": _NETWORK,
    "pause": (("create", "pods"), *_EXEC),
    "kill": (("create", "pods"), ("delete", "pods"), *_EXEC),
    "stop": (("delete", "pods"),),
})


class RunJob:
    """The Job for the cluster ``cluster``. Its name is always the same, so a cluster has one run at a time."""

    def __init__(self, space: Namespace, cluster: str) -> None:
        self.space = space
        short = cluster if len(cluster) <= 40 else f"{cluster[:30]}-{hashlib.sha256(cluster.encode()).hexdigest()[:8]}"
        self.name = f"{NAME}-{short}"
        self.pod = ""
        self._uid = ""

    async def create(self, image: str, order: str, secret: tuple[str, str] | None) -> None:
        """Create the Kubernetes Job; raise an EnvironmentFailure if another run has one for this cluster.

        Args:
            image: the image of quorumquake.
            order: what the Job's program must do; it gets this text in an environment variable.
            secret: the name of a Secret with certificates, and the path at which to mount it.
        """
        fields = {OWN_POD: "metadata.name", OWN_UID: "metadata.uid"}
        variables = {ORDER: order.replace("$", "$$"), "HOME": WORK, "TMPDIR": WORK, "MPLCONFIGDIR": f"{WORK}/plots"}
        container = {
            "name": NAME,
            "image": image,
            "command": ["python", "-m", "quorumquake.harness.in_job"],
            "env": [{"name": name, "value": value} for name, value in variables.items()]
            + [{"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}} for name, path in fields.items()],
            "resources": {"requests": {"cpu": "500m", "memory": "1Gi"}},
            "volumeMounts": [{"name": "work", "mountPath": WORK}],
            "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        }
        pod: dict[str, Any] = {
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 10,  # with the lease, less than 30 s
            "serviceAccountName": NAME,
            "containers": [container],
            "volumes": [{"name": "work", "emptyDir": {}}],
            "securityContext": {"runAsNonRoot": True, "runAsUser": 65534, "seccompProfile": {"type": "RuntimeDefault"}},
        }
        if secret:
            container["volumeMounts"].append({"name": "tls", "mountPath": secret[1]})
            pod["volumes"].append({"name": "tls", "secret": {"secretName": secret[0]}})
        spec = {"backoffLimit": 0, "ttlSecondsAfterFinished": 60, "template": {"spec": pod}}
        try:
            made = await self.space.call("POST", "jobs", {"metadata": {"name": self.name}, "spec": spec})
        except Refusal as refusal:
            if refusal.status != 409:
                raise
            end = f"{self._kubectl} delete job {self.name}"
            raise EnvironmentFailure(f"another run uses this cluster: wait for it, or end it with `{end}`") from None
        self._uid = made["metadata"]["uid"]

    @property
    def _kubectl(self) -> str:
        return f"kubectl -n {self.space.name}"

    async def _find_pod(self) -> Pod | None:
        found = await self.space.find("pods", labelSelector=f"controller-uid={self._uid}")
        return Pod(found[0], NAME) if found else None

    async def wait_for_start(self, stop: Callable[[], bool]) -> None:
        """Wait until the Job's program has started.

        Raises:
            KeyboardInterrupt: ``stop`` has returned True.
            EnvironmentFailure: Kubernetes does not start it.
        """
        deadline = time.monotonic() + START_S
        while not stop():
            pod = await self._find_pod()
            if pod and {"running", "terminated"} & pod.status["state"].keys():
                self.pod = pod.name
                return
            selector = f"involvedObject.uid={pod.uid if pod else self._uid},type=Warning"
            events = await self.space.find("events", fieldSelector=selector)
            lasting = [each for each in events if each["reason"] == "FailedCreate" or "not found" in each["message"]]
            reason = (pod.why_stuck(NAME) if pod else "") or next((each["message"] for each in lasting), "")
            if reason or time.monotonic() > deadline:
                reason = reason or (events[-1]["message"] if events else f"not in {START_S:g} s")
                command = f"quorumquake new k8s {self.space.name} --nemesis FAULTS"
                hint = f": `{command}` writes it" if "serviceaccount" in reason else ""
                raise EnvironmentFailure(f"the Job {self.name} does not start: {reason}{hint}")
            await asyncio.sleep(0.5)
        raise KeyboardInterrupt

    async def follow(self, say: Callable[[str], None], stop: Callable[[], bool]) -> bytes:
        """Pass the Job's log lines to ``say`` until the run ends; return the archive of the run folder.

        Once ``stop`` returns True, send SIGINT to the Job's program.

        Raises:
            EnvironmentFailure: it has ended without one, or cannot be reached.
        """
        shown = 0
        answered = time.monotonic()
        while True:
            try:
                pod = await self._find_pod()
                log = await self.space.call("GET", f"pods/{self.pod}/log") if pod else b""
                lines = log.decode(errors="replace").split("\n")[:-1]
                for line in lines[shown:]:
                    if line != ENDED:
                        say(line)
                shown = max(shown, len(lines))
                if pod is None or "running" not in pod.status["state"]:
                    break
                if ENDED in lines:
                    return (await self.space.execute_binary(self.pod, NAME, ["cat", ARCHIVE], FETCH_S))[1]
                if stop():  # again and again: a program that is just starting ignores it
                    await self.space.execute(self.pod, NAME, ["sh", "-c", "kill -INT 1"])
                answered = time.monotonic()
            except EnvironmentFailure as failure:
                if time.monotonic() > answered + SILENT_S:
                    self._uid = ""  # it goes on, and keeps the run folder
                    copy = f"{self._kubectl} cp {self.pod}:{ARCHIVE} run.zip"
                    raise EnvironmentFailure(f"{failure}; when the run has ended, fetch it with `{copy}`") from None
            await asyncio.sleep(1)
        if stop():
            raise KeyboardInterrupt
        end = pod.status["state"].get("terminated", {}) if pod else {}
        how = f"{end.get('reason')}, exit code {end.get('exitCode')}" if end else "it was deleted"
        raise EnvironmentFailure(f"the Job has ended without a result ({how}); its faults end by their leases")

    async def delete(self) -> None:
        """Delete the Job and its helpers, if this object created the Job, and wait until it is gone."""
        options = {"propagationPolicy": "Foreground", "preconditions": {"uid": self._uid}}
        with contextlib.suppress(EnvironmentFailure):  # it is gone, or goes by itself
            if self._uid:
                await self.space.call("DELETE", f"jobs/{self.name}", options)
                await until(lambda: self.space.call("GET", f"jobs/{self.name}"), lambda job: not job, 60, 0.3)


def rights_of_job(needs: Collection[str]) -> dict[Right, str]:
    """Return the Kubernetes permissions that a run needs to inject the faults named in ``needs``.

    Each (verb, resource) maps to a fault that needs it, or else to the text ``a run``.
    """
    of_faults = {right: need for need, rights in _OF_FAULTS.items() if need in needs for right in rights}
    return dict.fromkeys(_WATCH, "a run") | of_faults


async def require_rights(space: Namespace, rights: dict[Right, str], who: str) -> None:
    """Raise an EnvironmentFailure that names the missing rights."""
    if missing := [right for right in rights if not await space.may(*right)]:
        purposes = " and ".join(dict.fromkeys(rights[right] for right in missing))
        raise EnvironmentFailure(
            f"for {purposes}, {who} needs the right to {', '.join(map(' '.join, missing))} in the namespace "
            f"{space.name}: `quorumquake new k8s {space.name} --nemesis FAULTS` writes the roles"
        )


def rights_text(namespace: str, needs: Collection[str]) -> str:
    """Return the service account and the roles as YAML."""

    def document(kind: str, name: str, *lines: str) -> str:
        version = "v1" if kind == "ServiceAccount" else "rbac.authorization.k8s.io/v1"
        metadata = f'metadata: {{name: {name}, namespace: "{namespace}"}}'
        return "\n".join([f"apiVersion: {version}", f"kind: {kind}", metadata, *lines, ""])

    subject = f'subjects: [{{kind: ServiceAccount, name: {NAME}, namespace: "{namespace}"}}]'
    role = f"roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: Role, name: {NAME}}}"
    return "---\n".join([
        "# The account of the Job, and its rights.\n" + document("ServiceAccount", NAME),
        document("Role", NAME, *_rules(rights_of_job(needs))),
        document("RoleBinding", NAME, subject, role),
        "# The rights of the people who start runs.\n" + document("Role", STARTER, *_rules(TO_START)),
    ])


def _rules(rights: Iterable[Right]) -> list[str]:
    verbs = group_pairs((resource, verb) for verb, resource in rights)
    groups = {resource: json.dumps(["batch" if resource == "jobs" else ""]) for resource in verbs}
    rules = [f"- {{apiGroups: {groups[r]}, resources: [{r}], verbs: [{', '.join(verbs[r])}]}}" for r in verbs]
    return ["rules:", *rules]
