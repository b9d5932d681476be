"""Check a bank whose records have no versions, as in Jepsen's own test: all reads must show the same total.

The operations are ``transfer`` of ``{"from", "to", "amount"}``, and ``read`` of the balances of all accounts, as a map
by account or as a list. Transfers keep the total, so under snapshot isolation all reads show the same one. The checker
expects the one of ``--total``, or else the one that most reads show. Balances below zero are anomalies, as in Jepsen's
checker without options. Lost and repeated transfers show if the balances are compared with the transfers:

Each read must equal one starting state plus a set of transfers: none failed, none twice, none invoked after the read
ended. A transfer of unknown outcome may be in any later read. Which acknowledged transfers a read must hold depends on
the model: none if it is ``serializable``, all earlier ones if it is ``strict-serializable``. Without a model, only
final reads must hold them. The sets of two reads need not contain each other, so the order of transfers is not checked.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import numpy as np

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.arrays import Calls, calls_of, is_untimed, none_follows, running_total
from quorumquake.checkers.bank.books import Books, account_of_row, describe_read
from quorumquake.checkers.bank.reconciliation import Reconciliation
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.mentions import mention_key
from quorumquake.checkers.models import SERIALIZABLE, STRICT_SERIALIZABLE
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.verdict import Validity, Verdict
from quorumquake.harness.history.columns import FAIL_CODE, OK_CODE
from quorumquake.harness.history.interning import NIL


class SameTotal:
    """Checks that all reads of a bank without versions show the same total, and fit the transfers.

    Apart from sorting and a search with a fixed limit, its time is linear in the balances read.
    """

    name = "totals"

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Check the totals and balances of all reads. The history needs the columns of ``TotalsEncoder``."""
        asked = [model for model in context.models if model in (SERIALIZABLE, STRICT_SERIALIZABLE)]
        reads = calls_of(history, "read")
        at = np.sort(reads.completed[reads.outcome == OK_CODE])
        if not len(at):
            return Verdict(self.name, "unknown", note="no read of the balances succeeded", shortfall=True)
        balance = history.rows["balance"]
        missing = balance == NIL
        running = running_total(np.where(missing, 0, balance))
        sums = running[history.row_start[at + 1]] - running[history.row_start[at]]
        total = context.options.get("total")
        source = "that --total says"
        examples = []
        if total is None:
            totals, first, times = np.unique(sums, return_index=True, return_counts=True)
            most = np.lexsort((first, -times))[0]
            total = int(totals[most])
            example = int(at[first[most]])
            source = f"that {times[most]} of {len(at)} reads found, {describe_read(history, example)} first of all"
            examples = [int(history.pair[example])]

        def explain_total(place: int) -> Explained:
            found = f"{describe_read(history, int(at[place]))} found {sums[place]} in all accounts together"
            difference = f"{sums[place] - total:+d} against the {total} {source}."
            return [int(history.pair[at[place]]), *examples], f"{found}, {difference}"

        def explain_balance(row: int) -> Explained:
            read, account = account_of_row(history, row)
            found = "nil" if missing[row] else int(balance[row])
            text = f"{describe_read(history, read)} found {found} in account {mention_key(account)}."
            return [int(history.pair[read])], text

        evidence = FoundAnomalies()
        evidence.add_all("wrong-total", np.flatnonzero(sums != total), explain_total)
        evidence.add_all("missing-account", np.flatnonzero(missing), explain_balance)
        evidence.add_all("negative-balance", np.flatnonzero(balance < 0), explain_balance)
        limits = OpenQuestions()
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
            shortfall=bool(limits.doubt),
        )


class OpenQuestions(NamedTuple):
    """What the check has left open.

    Attributes:
        doubt: why the history cannot be called valid; empty if it can.
        unchecked: phrases for the headline.
        unsearched: the number of reads that were only compared with bounds.
    """

    doubt: str = ""
    unchecked: Sequence[str] = ()
    unsearched: int = 0


def check_transfers(
    history: HistoryLike, reads: Calls, models: Sequence[str], evidence: FoundAnomalies
) -> OpenQuestions:
    """Check that the transfers explain the balances of these successful reads; return what remains undecided.

    ``models`` select the rules for which transfers a read must include. ``evidence`` gets the anomalies of the weakest
    broken rule.
    """
    books = Books(history, reads)
    if len(books.unreadable):
        index = history.number(int(books.unreadable[0]))
        return OpenQuestions(
            f"the amount of the transfer at index {index} is too large, or no whole number like the balances"
        )
    outcome = _reconcile(books, models)
    if books.may_count_from_one and outcome.limits.doubt:
        other = _reconcile(Books(history, reads, from_one=True), models).limits
        if not other.doubt and _unseen_account(books):  # a transfer names the account after the last one
            return other._replace(unchecked=["accounts counted from 1", *other.unchecked])
        if not other.doubt:
            return OpenQuestions(
                "the lists of balances fit the transfers only if accounts count from 1: record reads as maps"
            )
    if outcome.found:
        evidence.add_all(outcome.anomaly, outcome.found.conflicts, outcome.found.explain)
    return outcome.limits


class _Outcome(NamedTuple):
    limits: OpenQuestions
    anomaly: str = ""
    found: Reconciliation | None = None


def _reconcile(books: Books, models: Sequence[str]) -> _Outcome:
    unseen = _unseen_account(books)
    if unseen and _other_names(books):
        return _Outcome(OpenQuestions(unseen))
    *weaker, (anomaly, since, until) = _rules(books, models)
    found = Reconciliation(books, since, until)
    if found.conflicts:
        limits = OpenQuestions("an anomaly of transfers may hide others")
        for graver, since, until in weaker:
            if (other := Reconciliation(books, since, until)).conflicts:
                return _Outcome(limits, graver, other)
        return _Outcome(limits, anomaly, found)
    doubt = unseen if _should_be_seen(books) else ""
    if none_follows(books.transfers, books.reads) and (books.balances == books.balances[0]).all():
        doubt = "no read succeeded after a transfer, so all transfers may be lost: end the test with a read"
    return _Outcome(OpenQuestions(doubt, _unchecked(books, models), found.unsearched))


def _rules(books: Books, models: Sequence[str]) -> Iterator[tuple[str, Longs, Longs]]:
    """Yield the rules for which transfers a read must include, from weak to strong.

    Each is (anomaly name, since, until), with one history position per read in both arrays. A read must include the
    transfers acknowledged before ``since``, and may include those invoked before ``until``.
    """
    reads = books.reads
    never = np.full(len(reads.invoked), -1)
    until = reads.completed
    if is_untimed(books.history):  # any transfer may have begun before any read ended
        end = np.full(len(until), books.history.n)
        yield "impossible-balances", never, end
        until = np.where(books.first, until, end)
    else:
        yield "impossible-balances", never, until
    is_strict = STRICT_SERIALIZABLE in models
    if (is_strict or not models) and books.final.any():
        yield "lost-or-repeated-transfer", np.where(books.final, reads.invoked, never), until
    if is_strict:
        yield "stale-balances", reads.invoked, until


def _unchecked(books: Books, models: Sequence[str]) -> list[str]:
    phrases = [] if books.first.any() else ["no first read, so transfers before the earliest read were not checked"]
    if models and STRICT_SERIALIZABLE not in models:
        phrases.append("lost transfers were not checked")
    elif not books.final.any() and (books.transfers.outcome == OK_CODE).any():
        phrases.append(f"no final read, so {'the last' if models else 'lost'} transfers were not checked")
    return [*phrases, "the order of transfers was not checked"] if models else phrases


def _named(books: Books) -> Longs:
    """Return the accounts of the transfers that may have moved money."""
    moved = (books.transfers.outcome != FAIL_CODE) & (books.amount > 0)
    return np.union1d(books.source[moved], books.target[moved])


def _unseen_account(books: Books) -> str:
    """Return a sentence about the first account that transfers name but no read shows; empty if there is none."""
    named = _named(books)
    unseen = named[~books.shown[named]]
    if len(unseen):
        account = int(unseen[0])
        return f"no read has the account {books.account_name(account)}: reads must name all accounts as transfers do"
    return ""


def _other_names(books: Books) -> bool:
    """Return whether a balance changes that no transfer names, so that reads may have other names for the accounts."""
    changes = (books.balances != books.balances[0]).any(axis=0)
    changes[_named(books)] = False
    return bool(changes.any())


def _should_be_seen(books: Books) -> bool:
    """Return whether acknowledged transfers changed the balance of an account that appears in no read.

    A read may leave out empty accounts.
    """
    done = books.acknowledged < books.reads.invoked.max()
    change = np.zeros(len(books.shown), np.int64)
    np.add.at(change, books.target[done], books.amount[done])
    np.subtract.at(change, books.source[done], books.amount[done])
    return bool(change[~books.shown].any() or (done.any() and not books.shown.any()))
