"""Records which nodes lead, and where regions begin. This does not affect the history of a simulation."""

from collections.abc import Callable
from typing import NoReturn

from quorumquake.cluster.api import Faults
from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.borders import BORDERS, Borders
from quorumquake.harness.records.leaders import EVERY_NS, LEADERS, changes


async def record_leaders(
    faults: Faults, folder: RunFolder, clock: Clock, warn: Callable[[str], None], borders: Borders | None = None
) -> NoReturn:
    """Refresh the leaders at which faults aim once a second, and record their changes. Warn of the first gap.

    The same looks show the splits and merges of the workload's ``borders``.
    """
    known: dict[str, str] = {}
    failed = False
    while True:
        try:
            began = clock.now()
            await faults.look()
            if borders and (change := borders.change(faults.region_starts(), began, clock.now())):
                BORDERS.append(folder, [change])
            now = dict(faults.leaders())
            if found := changes(known, now, clock.now()):
                LEADERS.append(folder, found)
            known = now
        except Exception as error:  # noqa: BLE001 (the run goes on, and the next second may be better)
            if not failed:
                warn(f"{LEADERS.name} has a gap at {clock.now() / SECOND:.1f} s: {describe(error)[0]}")
            failed = True
        await clock.sleep_until(clock.now() + EVERY_NS)
