"""A server that is a unit of systemd, on a host that is reached by SSH.

A job is a transient unit with a folder in /run, so nothing of it survives a reboot. systemd runs its undoing however
it ends. The folder stays only if that fails.
"""

import re
import shlex
from collections.abc import Sequence
from typing import Final

from quorumquake.cluster.hosts.host import STOP_S, Order, ServerState, Status
from quorumquake.cluster.hosts.inventory.file import NodeEntry
from quorumquake.cluster.hosts.inventory.lease import APPLY_S, JobExists, LeasedJob
from quorumquake.cluster.hosts.inventory.node import (
    FOUND_FOR,
    LOG_BYTES,
    UNKNOWN_EXIT,
    InventoryHost,
    ProcessState,
    merge_logs,
)
from quorumquake.cluster.hosts.inventory.ssh import COMMAND_S, Ssh
from quorumquake.cluster.linux.machine import CommandResult
from quorumquake.harness.core.errors import EnvironmentFailure

_EXISTS: Final = 73
_OLDEST: Final = 236  # the first systemd whose transient units can have ExecStopPost
# Asked every second, so without sudo where that works: sudo logs each use.
_STATE: Final = """
show() { "$@" systemctl show -p LoadState,MainPID,ExecMainCode,ExecMainStatus,ExecMainStartTimestampMonotonic -- "$0"; }
shown=$(show 2>/dev/null || show sudo -n) || exit
echo "$shown"
pid=$(echo "$shown" | sed -n 's/^MainPID=//p')
[ "$pid" != 0 ] || exit 0
{ cat "/proc/$pid/status" || sudo -n cat "/proc/$pid/status"; } 2>/dev/null | sed -n 's/^State:./State=/p'
"""
# The arguments: the unit, the node's time, and each file with its size at that time. A smaller file was rotated.
_LOGS: Final = f"""
now=$(date +%s.%6N); echo "$now"
[ -z "$1" ] || journalctl -q -o short-unix -u "$0" --since "@$1" --until "@$now" | tail -c {LOG_BYTES}
shift
while [ "$#" -gt 0 ]; do
    size=$(stat -L -c %s -- "$1" 2>/dev/null) || size=0
    printf '\\0%s\\n' "$size"
    from=${{2:-$size}}; [ "$from" -le "$size" ] || from=0
    tail -c "+$((from + 1))" -- "$1" 2>/dev/null | head -c "$((size - from))" | tail -c {LOG_BYTES}
    shift 2
done
"""
# The arguments: the unit, whether to look for logs, and the listed ones. A server's logs are its standard error and its
# open files *.log; those with a number as their name belong to its database.
_SURVEY: Final = r"""
systemctl --version | sed -n '1s/^systemd \([0-9]*\).*/version \1/p'
pid=$(systemctl show -p MainPID -- "$0"); look=$1; shift
for log; do [ -f "$log" ] || printf 'absent %s\n' "$log"; done
[ -z "$look" ] || QUOTING_STYLE=literal ls -l "/proc/${pid#*=}/fd" 2>/dev/null |
    sed -n '/\/[0-9]*\.log$/d; s/.* [12] -> //p; s/.* -> \(.*\.log\)$/\1/p' | while IFS= read -r file; do
    for log; do [ ! "$file" -ef "$log" ] || continue 2; done
    [ ! -f "$file" ] || printf 'open %s\n' "$file"
done
"""
_EXITED: Final = re.compile(rb"Main process exited, code=(\w+), status=(\d+)")


class SystemdHost(InventoryHost):
    """A node with ``reach = "ssh://..."``. It needs ``sudo -n``, unless root logs in."""

    def __init__(self, name: str, entry: NodeEntry, ssh: Ssh) -> None:
        super().__init__(name, entry)
        self._ssh = ssh
        self._unit = entry.unit
        self._sudo: tuple[str, ...] | None = None
        self._log_time = ""
        self._log_sizes = dict.fromkeys(entry.logs, "")
        self._problem = ""

    async def run(self, command: Sequence[str], stdin: str = "", limit_s: float = COMMAND_S) -> CommandResult:
        """Run a program as root."""
        if self._sudo is None:
            sudo = () if (await self._ssh.run(["id", "-u"])).out.strip() == "0" else ("sudo", "-n")
            if (tried := await self._ssh.run([*sudo, "true"])).status:
                raise EnvironmentFailure(f"{self._ssh.url} needs sudo without a password ({tried.complaint})")
            self._sudo = sudo
        return await self._ssh.run([*self._sudo, *command], stdin, limit_s)

    async def _script(self, script: str, *words: str, limit_s: float = COMMAND_S) -> str:
        result = await self.run(["sh", "-c", script, *words], limit_s=limit_s)
        if result.status:
            raise EnvironmentFailure(f"a command fails on {self.name}: {result.complaint}")
        return result.out

    async def _read_state(self) -> ProcessState:
        result = await self._ssh.run(["sh", "-c", _STATE, self._unit])
        shown: dict[str, str] = dict(re.findall(r"^(\w+)=(.*)", result.out, re.MULTILINE))
        if shown.get("LoadState") != "loaded":
            why = f"systemd says {shown['LoadState']}" if "LoadState" in shown else result.complaint
            raise EnvironmentFailure(f"{self._ssh.url} has no unit {self._unit} for {self.name} ({why})")
        pid = int(shown["MainPID"])
        code = int(shown["ExecMainStatus"])
        status: Status = "dead" if not pid else "paused" if shown.get("State", "").startswith("T") else "running"
        began = shown["ExecMainStartTimestampMonotonic"]
        if began == "0" and self._last is not None:  # systemd forgets a unit that has stopped
            began = self._last.began
        if shown["ExecMainCode"] in ("2", "3"):  # CLD_KILLED or CLD_DUMPED: the code is the number of a signal
            code += 128
        return ProcessState(ServerState(status, pid, code), began)

    async def _survey(self) -> None:
        """Record the log files that the server has open, and any problem that makes this host unusable.

        The problems are a systemd that is too old, and a configured log file that is missing.
        """
        out = await self._script(_SURVEY, self._unit, "yes" if self.role in FOUND_FOR else "", *self.entry.logs)
        version, absent, found = (re.findall(rf"(?m)^{word} (.+)", out) for word in ("version", "absent", "open"))
        self._log_sizes |= dict.fromkeys(found, "")
        if version and int(version[0]) < _OLDEST:
            self._problem = (
                f"{self.name} has systemd {version[0]}, and faults need {_OLDEST} or newer to undo themselves"
            )
        elif absent:
            self._problem = (
                f"{self.name} has no file {absent[0]}, so a crash could go unseen: "
                "correct or remove it under `logs` in the hosts file, or create the file"
            )

    def require_usable(self) -> None:
        """Raise an EnvironmentFailure if the host's systemd is too old, or a listed log file does not exist."""
        if self._problem:
            raise EnvironmentFailure(self._problem)

    def log_files(self) -> list[str]:
        """Return the paths of the logs that the hosts file lists, and of the logs that the server had open."""
        return list(self._log_sizes)

    async def _new_log(self, *, skip: bool) -> bytes:
        if skip:
            await self._survey()
        marks = [word for path, size in self._log_sizes.items() for word in (path, "" if skip else size)]
        out = await self._script(_LOGS, self._unit, "" if skip else self._log_time, *marks, limit_s=2 * COMMAND_S)
        journal, *files = (part.partition("\n") for part in re.split(r"\0(?=\d+\n)", out))
        self._log_time = journal[0]
        self._log_sizes = dict(zip(self._log_sizes, (size for size, _, _ in files), strict=False))
        return merge_logs((text for _, _, text in (*files, journal)), float(self._log_time))

    async def _earlier_exit_code(self, log: bytes) -> int:
        found = _EXITED.search(log)
        if not found:
            return UNKNOWN_EXIT
        code_or_signal = int(found[2])
        return code_or_signal if found[1] == b"exited" else 128 + code_or_signal

    def job_for(self, order: Order) -> LeasedJob:
        """Return the job that kills, stops or pauses the unit, and later undoes that.

        A killed unit is stopped, too: else systemd would start it again before the fault ends.
        """
        unit = shlex.quote(self._unit)
        kill = f"systemctl kill -s KILL {unit}"
        stop = f"systemctl stop {unit}"
        start = f"systemctl reset-failed {unit} 2>/dev/null; systemctl start {unit}"
        resume = f"systemctl kill -s CONT {unit} || ! systemctl -q is-active {unit}"
        apply, undo = {
            "kill": (f"{kill}; {stop}", start),
            "stop": (f"timeout {STOP_S} {stop} || {{ {kill}; {stop}; }}", start),
            "pause": (f"systemctl kill -s STOP {unit}", resume),
        }[order]
        return LeasedJob(self.job_prefix + order, apply, undo, "server")

    def own_job(self, name: str, start: str, stop: str) -> LeasedJob:
        """Return the job for a user-defined fault, whose commands ``start`` and ``stop`` run as root."""
        return LeasedJob(f"{self.job_prefix}own-{name}", start, stop, "commands")

    async def run_own(self, command: str) -> CommandResult:
        """Run a shell command of the user on the host, as root and with a timeout."""
        return await self.run(["timeout", f"{APPLY_S:g}", "sh", "-c", command], limit_s=APPLY_S + COMMAND_S)

    async def missing_prerequisites(self) -> dict[str, str]:
        """Return for ``kill``, ``stop`` and ``pause`` which setting of the unit prevents each; else an empty text.

        The watchdog of a unit would end a frozen server by SIGABRT, which looks like a crash.
        """
        shown = await self._script('systemctl show -p WatchdogUSec,RefuseManualStop -- "$0"', self._unit)
        stops = f"{self._unit} has RefuseManualStop" if "RefuseManualStop=yes" in shown else ""
        watched = not re.search(r"WatchdogUSec=(0|infinity)$", shown, re.MULTILINE)
        return {"kill": stops, "stop": stops, "pause": f"{self._unit} has a watchdog" if watched else ""}

    async def jobs(self) -> list[str]:
        """Return the names of this server's jobs, by listing their folders in ``/run``."""
        return (
            await self._script('cd /run; for job in "$0"*; do [ ! -d "$job" ] || echo "$job"; done', self.job_prefix)
        ).split()

    async def start_job(self, job: LeasedJob) -> None:
        """Start a job as a transient unit, which undoes the fault when it stops. Raises ``JobExists``, too.

        The scripts are files, because systemd would replace $ and % in them.
        """
        folder = f"/run/{job.name}"
        undo = f"sh -c {shlex.quote(job.undo)} >{folder}/out 2>&1 </dev/null && rm -r {folder}"
        script = f"""
mkdir -m 700 "$0" || {{ [ ! -d "$0" ] || exit {_EXISTS}; exit 1; }}
printf '%s\\n' "$2" >"$0/job" && printf '%s\\n' "$3" >"$0/undo" && : >"$0/out" || exit
systemctl reset-failed "$1" 2>/dev/null
systemd-run -q --unit "$1" -p "ExecStopPost=-/bin/sh $0/undo" /bin/sh "$0/job" || {{ rm -r "$0"; exit 1; }}
"""
        words = [folder, f"{job.name}.service", f"exec >{folder}/out 2>&1{job.script()}", undo]
        result = await self.run(["sh", "-c", script, *words])
        if result.status:
            failure = JobExists if result.status == _EXISTS else EnvironmentFailure
            raise failure(f"cannot start the job {job.name} on {self.name}: {result.complaint}")

    async def job_output(self, name: str) -> str:
        """Return the last lines that a job has printed."""
        return (await self.run(["tail", "-n", "20", f"/run/{name}/out"])).out

    async def renew_job(self, name: str) -> bool:
        """Renew a job's lease by SIGUSR1 to its main process; return False if the job does not run."""
        script = """
pid=$(systemctl show -p MainPID "$0") || exit
if [ "$pid" != MainPID=0 ] && kill -USR1 "${pid#*=}"; then echo renewed; fi
"""
        return bool(await self._script(script, f"{name}.service"))

    async def end_job(self, name: str) -> None:
        """Stop a job's unit, which undoes the fault. If that attempt has failed, run the undo script again."""
        script = """
systemctl stop "$0.service" 2>/dev/null
systemctl reset-failed "$0.service" 2>/dev/null
[ -s "/run/$0/undo" ] || exec rm -rf "/run/$0"
sh "/run/$0/undo" || { tail -n 1 "/run/$0/out" >&2; exit 1; }
"""
        await self._script(script, name, limit_s=APPLY_S)

    async def close(self) -> None:
        """Stop renewing leases, and close the SSH connection, which other nodes of this host share."""
        await super().close()
        await self._ssh.close()
