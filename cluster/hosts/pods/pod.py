"""What the API says of a server's pod, and what may be done to it without risk for its data."""

from __future__ import annotations

import time
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

# The kubelet waits 0, 10, 20, 40 ... 300 s before it restarts a container, and begins anew after 10 minutes.
QUICK_RESTARTS: Final = 3
_FORGOTTEN_S: Final = 11 * 60
_NO_IMAGE: Final = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")


@dataclass(frozen=True)
class Pod:
    """A pod as the API has listed it, with the labels ``selector``. Its server is in the container ``role``."""

    raw: dict[str, Any]
    role: str
    selector: str = ""

    @property
    def name(self) -> str:
        """Its name, which a replacement has too."""
        return self.raw["metadata"]["name"]

    @property
    def uid(self) -> str:
        """Its id, which no replacement has."""
        return self.raw["metadata"]["uid"]

    @property
    def container(self) -> dict[str, Any]:
        """The specification of the server's container."""
        return next((each for each in self.raw["spec"]["containers"] if each["name"] == self.role), {})

    @property
    def status(self) -> dict[str, Any]:
        """The status of the server's container."""
        return self.status_of(self.role)

    def status_of(self, container: str) -> dict[str, Any]:
        """Return the status of a container; ``state`` and ``lastState`` are always there."""
        status = self.raw["status"]
        found = (*status.get("containerStatuses", ()), *status.get("ephemeralContainerStatuses", ()))
        return {"state": {}, "lastState": {}} | next((each for each in found if each["name"] == container), {})

    def why_stuck(self, container: str) -> str:
        """Return why a container will not start; empty if it may."""
        if self.raw["status"].get("phase") == "Failed":
            return self.raw["status"].get("message", "its pod has failed")
        waiting = self.status_of(container)["state"].get("waiting", {})
        if waiting.get("reason") in _NO_IMAGE:
            return f"{waiting.get('message') or waiting['reason']}: check --image"
        return waiting.get("message", "") if waiting.get("reason", "").endswith("Error") else ""

    def volume_at(self, path: str) -> dict[str, Any]:
        """Return the volume that the server has at this path; empty if it has none."""
        names = [each["name"] for each in self.container.get("volumeMounts", ()) if each["mountPath"] == path]
        return next((each for each in self.raw["spec"].get("volumes", ()) if each["name"] in names), {})

    @property
    def backs_off_long(self) -> bool:
        """Whether the kubelet may wait more than 20 s before the next restart."""
        began = self.status["state"].get("running", {}).get("startedAt")
        is_old = began and time.time() - datetime.fromisoformat(began).timestamp() > _FORGOTTEN_S
        return self.status.get("restartCount", 0) >= QUICK_RESTARTS and not is_old

    @property
    def why_no_deletion(self) -> str:
        """Why it must not be deleted; empty if it may."""
        if "persistentVolumeClaim" not in self.volume_at(f"/var/lib/{self.role}"):
            return f"its pod has no persistent volume at /var/lib/{self.role}, so a deletion could lose data"
        owners = self.raw["metadata"].get("ownerReferences", ())
        return "" if any(each.get("controller") for each in owners) else "no controller would replace its pod"

    @property
    def why_no_restart(self) -> str:
        """Why its server must not end; empty if it may."""
        if not self.volume_at(f"/var/lib/{self.role}"):
            return f"it has no volume at /var/lib/{self.role}, so a restart could lose data"
        if self.raw["spec"].get("restartPolicy") != "Always":
            return "the kubelet would not restart it"
        return "the kubelet would wait more than 20 s before it restarts it" if self.backs_off_long else ""

    @property
    def why_no_pause(self) -> str:
        """Why its server must not be frozen; empty if it may."""
        reason = self.why_no_restart if "livenessProbe" in self.container else ""
        return reason and f"its liveness probe may end it, and {reason}"
