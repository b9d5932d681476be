"""Carries out one round of a search, on the machine that has the Docker engine.

Each round has a new cluster, so no lock, fault or damaged file of one round can reach the next.
"""

import shutil
import tempfile
import traceback
from pathlib import Path

import msgspec

from quorumquake.cluster.tikv_in_docker.coverage import counting
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.order import RoundOrder, failed_round, folder_in
from quorumquake.harness.explore.rounds.states import recorded_states
from quorumquake.harness.explore.rounds.tally import Round
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.cut_off import CutOff
from quorumquake.reports.terminal.console import say


class RoundResult(msgspec.Struct, frozen=True):
    """A round that has ended. If the round has findings, ``archive`` is a ZIP file of its run folder.

    ``is_cut_off`` and ``waited_for`` are as in ``CutOff``.
    """

    ended: Round
    folder_name: str = ""
    archive: bytes = b""
    is_cut_off: bool = False
    waited_for: str = ""


def run_round(order: RoundOrder) -> RoundResult:
    """Carry out a round, and leave no files behind. An error of the run becomes a finding of the round.

    A round that the time limit cuts off is interrupted, unless it has already seen something wrong.

    Raises:
        KeyboardInterrupt: a signal stopped the round before its first operation.
    """
    with CutOff(order.cut_off_s, say).in_force() as cut_off:
        try:
            result = _carry_out(order)
        except KeyboardInterrupt:
            if not cut_off.has_cut:
                raise
            result = RoundResult(Round(order.number, order.recipe, ExitCode.INTERRUPTED))
    return msgspec.structs.replace(result, is_cut_off=cut_off.has_cut, waited_for=cut_off.waited_for)


def _carry_out(order: RoundOrder) -> RoundResult:
    began = machine_clock.monotonic()
    with tempfile.TemporaryDirectory(prefix=f"round{order.number}-", dir=order.scratch) as scratch:
        with counting(order.changed_code) as counts:
            try:
                ended = sort_of(order.recipe).run(order, scratch)
            except Exception as error:  # noqa: BLE001 (the other rounds go on)
                ended = failed_round(order, error, scratch)
        ended.line_counts = counts if counts.stores or counts.lost else None
        folder = folder_in(scratch)
        if folder:
            _add_recorded_states(ended, folder)
        ended.overhead_s = machine_clock.monotonic() - began - ended.testing_s
        if not ended.findings or folder is None:
            return RoundResult(ended)
        archive = Path(shutil.make_archive(str(Path(scratch) / "run"), "zip", folder))
        return RoundResult(ended, f"{folder.name.partition('-')[0]}-round{order.number}", archive.read_bytes())


def _add_recorded_states(ended: Round, folder: Path) -> None:
    try:
        ended.states += sorted(recorded_states(RunFolder(folder)))
    except Exception:  # noqa: BLE001 (states only guide the search, so the round keeps its findings and its folder)
        traceback.print_exc()
