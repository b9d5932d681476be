"""Finds the driver that the options of a run choose. Only here does a run start the user's command, or a build."""

from functools import cache
from typing import Final

import msgspec

from quorumquake.cluster.tikv.clients.library import CLIENT_RUST, Driver, find_driver
from quorumquake.harness.config.options import CLIENT, RUN, RUNNING_CODE, RunOptions
from quorumquake.harness.core.credentials import REMOVED
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.system.dry_run import is_dry_run
from quorumquake.reports.terminal.console import say

_remembered_driver: Final = cache(find_driver)


def driver_of(options: RunOptions, *, may_remember: bool = False) -> Driver | None:
    """Build the driver of a run, and ask what it can do. Return None for tikv-client and the pinned client-go.

    With ``may_remember``, an earlier answer will do, although the user may have changed the driver since.

    Raises:
        UsageError: the options come from a file, or the run cannot use a driver.
        EnvironmentFailure: the driver cannot be built, or does not answer.
    """
    given = {name: value for name in RUNNING_CODE if name in CLIENT and (value := getattr(options, RUN[name].field))}
    if not given and options.client != CLIENT_RUST:
        return None
    for name, value in given.items():
        if value == RUNNING_CODE[name]:
            raise UsageError(
                f"--{name} runs code, so it cannot come from a file or a stored run: give --{name} {value} yourself, "
                "or choose a library with --client"
            )
    if REMOVED in options.driver:
        raise UsageError(f"--driver has {REMOVED} in the place of an argument: give the whole command again")
    option = f"--{min(given)}" if given else f"--client {CLIENT_RUST}"
    if not options.uses_library:
        raise UsageError(f"{option} needs a real TiKV, and no --target")
    if options.cluster_choice.in_kubernetes:
        raise UsageError(
            f"{option} does not work on Kubernetes, where the image has only client-go: use --cluster pd://"
        )
    find = _remembered_driver if may_remember and not is_dry_run() else find_driver
    driver = find(options.client, options.driver, options.client_source, say)
    return driver._replace(facts=msgspec.structs.replace(driver.facts, has_relay=options.cluster_choice.owned))
