"""Describe the bank's transactions and versions in the explanations of anomalies."""

from collections.abc import Sequence

import numpy as np

from quorumquake.checkers.bank.columns import WRITE
from quorumquake.checkers.bank.transactions import INITIAL, INITIAL_ID
from quorumquake.checkers.bank.versions import BankFacts
from quorumquake.checkers.evidence import Explained
from quorumquake.checkers.graph.explain import GraphNarrator
from quorumquake.checkers.mentions import mention_key, mention_op
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.history.columns import FAIL_CODE


class BankNarrator(GraphNarrator):
    """Writes the bank's part of explanations. ``T17`` is the operation with the id 17, which its records carry."""

    def __init__(self, history: HistoryLike, facts: BankFacts) -> None:
        super().__init__(history, facts.txns.invocation, facts.txns.completion)
        self.facts = facts

    def name(self, txn: int) -> str:
        """Return the short name of a transaction, ``T17``."""
        return "the set-up" if txn == INITIAL else f"T{int(self.facts.txns.id[txn])}"

    def describe(self, txn: int) -> str:
        """Return ``T17 (index 40, process 3, transfer of 5 from account 1 to account 2)``."""
        if txn < 0:
            return self.name(txn)
        invocation = int(self.invocation[txn])
        op = self.history.op(invocation)
        value = op.value if isinstance(op.value, dict) else {}
        if op.f == "transfer":
            what = f"transfer of {value.get('amount')} from account {value.get('from')} to account {value.get('to')}"
        elif op.f == "readback":
            what = f"T{value.get('of')} read back at its commit_ts {value.get('ts')}"
        else:
            what = f"{op.f} by {value.get('via')}"
        if self.facts.txns.status[txn] == FAIL_CODE:
            what = f"failed {what}"
        return f"{self.name(txn)} (index {mention_op(self.history.number(invocation))}, process {op.process}, {what})"

    def dependency(self, source: int, target: int, label: str) -> str:
        """Explain a ww, wr or rw edge in one sentence."""
        facts = self.facts
        writer, parent = facts.versions
        if label == "wr":
            read = facts.read_version[facts.read_txn == target]
            version = int(read[writer[read] == source][0])
            return f"{self.name(source)} wrote {self.version(version)}, and {self.name(target)} read it."
        written = np.flatnonzero((writer == target) & (parent >= 0))
        if label == "ww":
            child = int(written[writer[parent[written]] == source][0])
            return (
                f"{self.name(source)} wrote {self.version(int(parent[child]))}, "
                f"and {self.name(target)} replaced it by {self._number(child)}{self._balance(child)}."
            )
        read = facts.read_version[facts.read_txn == source]
        child = int(written[np.isin(parent[written], read)][0])
        return (
            f"{self.name(source)} read {self.version(int(parent[child]))}, "
            f"which {self.name(target)} overwrote with {self._number(child)}{self._balance(child)}."
        )

    def missed(self, reader: int, read: int, written: int) -> str:
        """Return a sentence: ``reader`` read the version ``read``, although a transaction wrote ``written``."""
        writer = self.name(int(self.facts.versions.writer[written]))
        return f"But {self.name(reader)} read {self.version(read)}, although {writer} wrote {self.version(written)}."

    def version(self, version: int) -> str:
        """Return ``version 4 of account 3 (balance 95)``."""
        account = self.facts.slots.name_of(int(self.facts.version_slot[version]))
        return f"{self._number(version)} of account {mention_key(account)}{self._balance(version)}"

    def _number(self, version: int) -> str:
        return f"version {self.facts.slots.version_of(int(self.facts.version_slot[version]))}"

    def _balance(self, version: int) -> str:
        row = int(self.facts.version_row[version])
        return f" (balance {int(self.history.rows['balance'][row])})" if row >= 0 else ""

    def lost_update(self, versions: list[int], edges: list[str]) -> str:
        """Explain that several transfers wrote the same version of an account; ``edges`` explains the rw edges."""
        facts = self.facts
        slot = int(facts.version_slot[versions[0]])
        account = facts.slots.name_of(slot)
        number = facts.slots.version_of(slot)
        writers = [int(facts.versions.writer[version]) for version in versions]
        wrote = ", ".join(
            f"{self.name(txn)} wrote it{self._balance(version)}" for txn, version in zip(writers, versions, strict=True)
        )
        return (
            f"version {number} of account {mention_key(account)} was written by {len(writers)} committed transfers: "
            f"{self.describe_all(writers)}. "
            f"{' '.join(edges) or f'Each replaced version {number - 1}: {wrote}.'} "
            f"Whichever came first, its update is lost."
        )

    def contradiction(self, case: Sequence[int]) -> Explained:
        """Explain an account record that matches no committed write; return the transactions and the text.

        ``case`` is the record's index, followed by 0 if its writer is wrong or 1 if its previous writer is.
        """
        row, by_previous = case
        rows = self.history.rows
        facts = self.facts
        reader = int(facts.row_txn[row])
        account, balance, number = (int(rows[name][row]) for name in ("account", "balance", "version"))
        seen_id = int(rows["previous" if by_previous else "writer"][row])
        what = f"version {number} of account {mention_key(account)} (balance {balance})"
        if rows["kind"][row] == WRITE:
            what = f"{self.describe(reader)} wrote {what} in place of version {number - 1} by operation {seen_id}"
        elif by_previous:
            what = f"{self.describe(reader)} read {what}, which says that it replaced a version by operation {seen_id}"
        else:
            what = f"{self.describe(reader)} read {what}, which says that operation {seen_id} wrote it"
        writer = int(facts.txns.number_of(np.array([seen_id]))[0])
        if writer == reader:
            return [reader], f"{what}: its own later write."
        if seen_id == INITIAL_ID:
            return [reader], f"{what}, the set-up, which did not write this."
        if writer < 0:
            return [reader], f"{what}, but the history has no operation with this id."
        if facts.txns.status[writer] == FAIL_CODE:
            error = self.history.op(int(facts.txns.completion[writer])).error
            what = f"{what}: {self.describe(writer)}. Its error was {error}, so no transaction may read what it wrote."
            return [reader, writer], what
        versions = np.flatnonzero(facts.versions.writer == writer).tolist()
        wrote = (
            ", ".join(f"{self.version(version)}, on top of {self._before(version)}" for version in versions)
            or "nothing"
        )
        what += f", on top of operation {int(rows['previous'][row])}'s"
        return [reader, writer], f"{what}. But {self.describe(writer)} wrote {wrote}."

    def _before(self, version: int) -> str:
        row = int(self.facts.version_row[version])
        return f"operation {int(self.history.rows['previous'][row])}'s" if row >= 0 else "an unknown one"
