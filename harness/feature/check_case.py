"""What the hooks of a check receive."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorumquake.harness.core.interfaces import CheckContext, Checker, Workload
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.run_folder import RunFolder

if TYPE_CHECKING:  # a client process needs neither, and ``dataclass`` would resolve a lazy import
    from quorumquake.harness.history.history import History
    from quorumquake.harness.history.server_exits import ServerExit


@dataclass
class CheckCase:
    """The input of one check: the history of a short run, of one epoch, or the common history of a long run."""

    history: History
    workload: Workload
    context: CheckContext
    folder: RunFolder | None
    run_checker: Callable[[Checker], Verdict]  # apart from the others, and with all faults of the case
    has_load: bool = True  # the history has the operations of the workload; false for the common one
    is_whole: bool = True  # the case speaks for the whole run; false for an epoch
    of_epochs: Sequence[Verdict] = ()  # the verdicts of all epochs, added up
    exits: Sequence[ServerExit] | None = None  # what the caller of ``judge`` gives instead of a folder
    in_progress: bool = False  # the run checks itself, to decide how it goes on
