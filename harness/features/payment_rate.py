"""``--payments``: gives the workload ``payments`` its rate, and as many clients as that rate needs."""

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.feature import Feature
from quorumquake.workloads.parts.registry import options_in_file, workload_options
from quorumquake.workloads.payments import USUAL_RATE, Payments

MOST_CLIENTS: Final = 10_000  # as for --concurrency


class PaymentRate(Feature):
    """Sets the defaults of an open loop, which replace those of ``--deep``. Says what may hold payments back."""

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.payments is not None

    @staticmethod
    def defaults(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
        if workload != Payments.name:
            return {}
        options = workload_options(workload, options_in_file(workload, given.get("workload-opt", {})))
        clients = _clients_needed(options, max(given.get("payments") or USUAL_RATE, given.get("max-rate") or 0))
        return {"payments": USUAL_RATE, "rate": 0.0, "concurrency": clients}

    def refuse(self, workload: Workload) -> None:
        if not isinstance(workload, Payments):
            raise UsageError(f"--payments is for the workload payments; use --rate with {self.spec.workload}")

    def notes(self) -> list[str]:
        spec = self.spec
        if spec.operations is not None or not spec.payments:
            return []
        needed = _clients_needed(spec.workload_options, max([spec.payments, *(change.rate for change in spec.rates)]))
        notes = []
        if spec.concurrency < needed:
            notes.append(f"with fewer than {needed} clients, stuck payments can keep others from beginning")
        if spec.rate and not spec.has_auto_rate:
            notes.append(f"--rate {spec.rate:g} can delay or drop payments; --payments alone sets their rate")
        return notes

    def join(self) -> bool:
        if isinstance(workload := self.run.workload, Payments) and self.spec.payments:
            workload.rate = self.run.rate
        return False


def _clients_needed(options: Mapping[str, Any], rate: float) -> int:
    return min(Payments(options, "check").clients_needed(rate), MOST_CLIENTS)
