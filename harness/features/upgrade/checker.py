"""Judges a rolling upgrade: whether every node of the cluster serves with the new release."""

from __future__ import annotations

from typing import Final

import msgspec

from quorumquake.checkers.run.upgrade_steps import upgrade_steps
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import UPGRADE
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History

FAILED: Final = "upgrade-failed"


class Upgraded:
    """Answers ``unknown`` if nodes were not upgraded.

    A new server that crashes again and again while it starts is an anomaly: its release cannot take over the data of
    the old one. Anything else may be the fault of the machine.
    """

    name = UPGRADE

    def __init__(self, old: str, new: str, nodes: int, threads: int = 0) -> None:
        self._old, self._new = old, new
        self._nodes = nodes
        self._threads = threads

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Judge a ``harness.history.history.History``."""
        del context
        steps = [each for each in faults_of(history) if each.kind == UPGRADE]
        done = {node: each for each in steps if each.verified for node in each.targets}
        failed = [each for each in steps if each.targets and not each.verified]
        crashed = [each for each in failed if each.measured.get("cause") == "crash"]
        reasons = [f"{', '.join(each.targets)}: {each.error}" for each in failed]
        if not failed and steps and not steps[-1].verified:
            reasons.append(f"the next one could not be upgraded: {steps[-1].error}")
        missing = self._nodes - len(done)
        note = "; ".join([f"only {len(done)} of {self._nodes} nodes were upgraded to {self._new}", *reasons])
        return Verdict(
            self.name,
            valid=False if crashed else "unknown" if missing > 0 else True,
            anomalies=[_anomaly(each, self._new) for each in crashed],
            counts={FAILED: len(crashed)} if crashed else {},
            details={
                "from": self._old,
                "to": self._new,
                "nodes": self._nodes,
                "upgraded": list(done),
                "steps": msgspec.to_builtins(upgrade_steps(history, self._threads)),
            },
            note=note if missing > 0 else "",
        )


def _anomaly(step: InjectedFault, version: str) -> Anomaly:
    lines = step.measured.get("lines") or [""]
    text = f"{FAILED}: {', '.join(step.targets)} does not start with {version}: {lines[0]}"
    return Anomaly(FAILED, [], text, start_ns=step.start_ns, end_ns=step.end_ns)
