"""What a workload needs so that a long run can go on with fresh keys; see ``harness.features.epochs``."""

from abc import abstractmethod
from typing import Any, Self

from quorumquake.workloads.parts.base import TxnWorkload


class InEpochs(TxnWorkload):
    """The base of workloads whose long runs go on in epochs, each with new keys.

    Each epoch has an object of its own; the clients of the first one serve all.

    ``checkers.epochs.old_data`` must know the kind of its histories.
    """

    @property
    def kind_name(self) -> str:
        """The name of the history format that this workload produces, such as ``bank``."""
        assert self.kind is not None
        return self.kind.name

    @abstractmethod
    def closing_reads(self) -> list[Any]:
        """Return the values of reads that together return every key which this epoch has used."""

    def final_operations(self) -> list[tuple[str, Any]]:
        """Return the closing reads, for the time after all faults."""
        return [("read", value) for value in self.closing_reads()]

    def set_up(self) -> Any:
        """Return the value of the operation that writes an epoch's initial data; by default None: there is none."""
        return None

    def attempt(self, value: Any) -> Any:
        """Return the arguments for one attempt at a final read of a part of a long run; by default ``value`` itself."""
        return value

    def weight(self) -> int:
        """Return the size of this workload's operations as a multiple of their size with default options; here 1."""
        return 1

    def successor(self) -> Self:
        """Return a new workload for the next epoch, with the same class, options, run id, modes and oldest timestamp.

        It has the same keys too. Overrides of this method, or the clients, switch to unused ones.
        """
        following = type(self)(self.options, self._run_id)
        following.modes = self.modes
        following.oldest_ts = self.oldest_ts
        return following
