"""What the forced recovery after a disaster has lost, read from the details of the checkers of any release."""

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from quorumquake.harness.core.text import count

# With one of these anomalies, a loss has broken a promise.
FORBIDDEN_LOSSES: Final = frozenset(("lost-in-sync", "wrong-recovery-point", "lost-transfer", "half-transfer"))


class _Audit(msgspec.Struct):
    lost: int = 0
    lost_money: int = 0


class _Transfers(msgspec.Struct):
    count: int = 0


class _Aftermath(msgspec.Struct):
    torn: _Transfers | None = None


class _Row(msgspec.Struct):
    aftermath: _Aftermath | None = None


class _Table(msgspec.Struct):
    rows: list[_Row] = []


def loss_words(audit: Mapping[str, Any], drill: Mapping[str, Any]) -> str:
    """Return ``30 acknowledged transfers worth 1,545 lost``; empty if no transfer is lost or torn.

    The arguments are the ``details`` of the verdicts of the checkers ``audit`` and ``drill``.
    """
    try:
        found, table = msgspec.convert(audit, _Audit), msgspec.convert(drill.get("table") or {}, _Table)
    except msgspec.ValidationError:
        return ""
    torn = sum(row.aftermath.torn.count for row in table.rows if row.aftermath and row.aftermath.torn)
    phrases = [f"{count(found.lost, 'acknowledged transfer')} worth {found.lost_money:,} lost"] if found.lost else []
    return " and ".join([*phrases, *([f"{count(torn, 'transfer')} torn"] if torn else [])])
