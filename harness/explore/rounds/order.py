"""The order for one round, which a search sends to a machine, and the helpers with which all sorts carry it out."""

import math
import traceback
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec

from quorumquake.harness.check.findings import failure_finding
from quorumquake.harness.config.command_options import OF_RULES
from quorumquake.harness.core.errors import ExitCode, describe
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.explore.rounds.groups import Key
from quorumquake.harness.explore.rounds.tally import Recipe, Round
from quorumquake.harness.records.changed_code import ChangedCode


class RoundOrder(msgspec.Struct, frozen=True):
    """A round that is ready to be sent to a machine.

    Attributes:
        length_s: the time limit of its run or programs.
        given: the options that the user has fixed for all rounds.
        accepted: the entries in the file of ``--known``, which another machine may lack.
        scratch: the folder below which the round records; None: the machine's folder for temporary files.
        earlier_groups: the ``anomaly_groups`` of the rounds that have ended.
        version: the version that TiKV reports; empty if the version is not known.
        left_s: the time until the search must end.
        cut_off_s: the time until the round must stop, unless it is proving or shrinking a finding.
        lockstep: ``--against`` and ``--changes``, which ``given`` lacks.
        shrink_s: the time that the search has left for shrinking.
        changed_code: the lines of ``--diff`` whose executions the stores count.
    """

    number: int
    recipe: Recipe
    length_s: float
    given: Mapping[str, Any]
    accepted: tuple[KnownAnomaly, ...] = ()
    scratch: str | None = None
    earlier_groups: frozenset[Key] = frozenset()
    version: str = ""
    left_s: float = math.inf
    lockstep: Mapping[str, Any] = frozendict()
    shrink_s: float = 0.0
    changed_code: ChangedCode | None = None
    cut_off_s: float = math.inf

    def without_rules(self) -> RoundOrder:
        """Return the order without the options of the rules, which need a record of the messages between the stores."""
        given = {name: value for name, value in self.given.items() if name not in OF_RULES}
        return msgspec.structs.replace(self, given=given)


def failed_round(order: RoundOrder, error: Exception, scratch: str) -> Round:
    """Return a round whose only finding is this error."""
    text, code = describe(error)
    if code == ExitCode.INTERNAL:
        traceback.print_exception(error)
    # The hint at the logs names the scratch folder, which is about to be removed.
    text = text.partition(f"see {scratch}")[0].rstrip("; \n")
    return Round(order.number, order.recipe, code, [failure_finding(text)])


def folder_in(scratch: str) -> Path | None:
    """Return the run folder that a round has made below ``scratch``; None if the round has made none."""
    return next((path for path in Path(scratch).glob("*/*-seed*") if not path.parent.is_symlink()), None)
