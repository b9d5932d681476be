"""Check a bank whose records have no versions, as in Jepsen's own test: all reads must show the same total.

The operations are ``transfer`` of ``{"from", "to", "amount"}``, and ``read`` of the balances of all accounts, as a map
by account or as a list. Transfers keep the total, so under snapshot isolation all reads show the same one. The checker
expects the one of ``--total``, or else the one that most reads show. Balances below zero are anomalies, as in Jepsen's
checker without options. ``checkers.bank.transfer_check`` compares the balances with the transfers.
"""

from __future__ import annotations

import numpy as np

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.arrays import calls_of, running_total
from quorumquake.checkers.bank.books import account_of_row, describe_read
from quorumquake.checkers.bank.transfer_check import Limits, check_transfers
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.models import SERIALIZABLE, STRICT_SERIALIZABLE
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Validity, Verdict
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.interning import NIL


class SameTotal:
    """The checker. Apart from sorting and a search with a fixed limit, its time is linear in the balances read."""

    name = "totals"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Judge a ``harness.history.history.History`` with the columns of ``TotalsEncoder``."""
        asked = [model for model in context.models if model in (SERIALIZABLE, STRICT_SERIALIZABLE)]
        reads = calls_of(history, "read")
        at = np.sort(reads.completed[reads.outcome == OK_CODE])
        if not len(at):
            return Verdict(self.name, "unknown", note="no read of the balances succeeded")
        balance = history.rows["balance"]
        missing = balance == NIL
        running = running_total(np.where(missing, 0, balance))
        sums = running[history.row_start[at + 1]] - running[history.row_start[at]]
        total, source, examples = context.options.get("total"), "that --total says", []
        if total is None:
            totals, first, times = np.unique(sums, return_index=True, return_counts=True)
            most = np.lexsort((first, -times))[0]
            total, example = int(totals[most]), int(at[first[most]])
            source = f"that {times[most]} of {len(at)} reads found, {describe_read(history, example)} first of all"
            examples = [int(history.pair[example])]

        def explain_total(place: int) -> Explained:
            found = f"{describe_read(history, int(at[place]))} found {sums[place]} in all accounts together"
            difference = f"{sums[place] - total:+d} against the {total} {source}."
            return [int(history.pair[at[place]]), *examples], f"{found}, {difference}"

        def explain_balance(row: int) -> Explained:
            read, account = account_of_row(history, row)
            found = "nil" if missing[row] else int(balance[row])
            return [int(history.pair[read])], f"{describe_read(history, read)} found {found} in account {account}."

        evidence = FoundAnomalies()
        evidence.add_all("wrong-total", np.flatnonzero(sums != total), explain_total)
        evidence.add_all("missing-account", np.flatnonzero(missing), explain_balance)
        evidence.add_all("negative-balance", np.flatnonzero(balance < 0), explain_balance)
        limits = Limits()
        # Money that appears or vanishes would also contradict the transfers in every later read.
        if evidence.counts.keys() - {"negative-balance"} <= context.known:
            has_nil = np.diff(running_total(missing)[history.row_start])[at] > 0
            sound = reads.where(np.isin(reads.completed, at[(sums == total) & ~has_nil]))
            if len(sound.invoked):
                limits = check_transfers(history, sound, asked, evidence)
        valid = False if evidence.counts else "unknown" if limits.doubt else True
        broken = {model for name in evidence.counts for model in rules_out(name)}
        models: dict[str, Validity] = {} if valid is False else dict.fromkeys(asked, valid)
        if valid and len(asked) < len(context.models):  # without invocations, a weaker model replaces the strict one
            models[STRICT_SERIALIZABLE] = "unknown"
        bounded = f"{limits.unsearched:,} of {len(at):,} reads were compared only with bounds of their balances"
        return evidence.verdict(
            self.name,
            limits.doubt,
            models=models | dict.fromkeys(sorted(broken), False),
            details={"reads": len(at), "total": total, "only_bounds": limits.unsearched},
            note="" if valid is False else limits.doubt or (bounded if limits.unsearched else ""),
            assumed=list(limits.unchecked),
        )
