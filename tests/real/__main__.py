"""``make test-real``: runs the product against images of PD and TiKV, and prints one table.

Ends with 0 if no trial failed, with 1 if one did, and with the product's exit codes if it could not begin or end.
"""

import os
import sys
import time
from pathlib import Path

from quorumquake.harness.core.errors import ExitCode, QuorumquakeError, describe, unknown_name
from tests.real.servers import Servers
from tests.real.table import FAILED, NOT_RUN, Row, table
from tests.real.trials import TRIALS


def say(text):
    print(text, file=sys.stderr, flush=True)  # noqa: T201


def chosen(only):
    names = [name.strip() for name in only.split(",") if name.strip()]
    for name in names:
        if name not in TRIALS:
            raise unknown_name("trial", name, TRIALS)
    return names or list(TRIALS)


def carry_out(name, servers):
    trial, began = TRIALS[name], time.monotonic()
    if lacking := next(filter(None, (need(servers) for need in trial.needs)), ""):
        return Row(name, NOT_RUN, lacking)
    say(f"{name} ...")
    row = trial.carry_out(name, servers)
    row.seconds = time.monotonic() - began
    say(f"{name}: {row.verdict}" + (f"; see {servers.log_of(name)}" if row.state == FAILED else ""))
    return row


def main():
    rows = []
    try:
        names = chosen(os.environ.get("ONLY", ""))
        servers = Servers.named_by(os.environ, Path("build/real", time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())))
        say(f"looking for {servers.pd_image}:{servers.version} and {servers.kv_image}:{servers.version}")
        servers.prepare(say)
    except QuorumquakeError as error:
        sentence, code = describe(error)
        say(sentence)
        return code
    say(f"recording to {servers.folder}")
    try:
        rows.extend(carry_out(name, servers) for name in names)
    except KeyboardInterrupt:
        rows += [Row(name, NOT_RUN, "interrupted") for name in names[len(rows) :]]
        return ExitCode.INTERRUPTED
    finally:
        text = table(rows, {name: servers.versions(TRIALS[name].upgrades) for name in names})
        (servers.folder / "table.md").write_text(text)
        print(f"\n{text}", end="")  # noqa: T201
    return int(any(row.state == FAILED for row in rows))


sys.exit(main())
