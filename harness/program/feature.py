"""``--prepare``, ``--load`` and ``--verify``: runs the user's commands at their moments, and records how they end."""

import asyncio
import contextlib
import math
import os
import tempfile
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.program.checker import ProgramChecker
from quorumquake.cluster.api import COLLECT_GARBAGE
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.capabilities.program import ProgramOptions
from quorumquake.harness.config.options import OWN_COMMANDS, RUNNING_CODE, RunSpec
from quorumquake.harness.core.credentials import REMOVED, public_command
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.generators import NextOp, deferred, each, later, sequence
from quorumquake.harness.core.interfaces import Checker, Context, Generator, Workload
from quorumquake.harness.core.op import HEAL_ALL, INVOKE, NEMESIS, OK, SETTLE, Op
from quorumquake.harness.core.text import instant, listed
from quorumquake.harness.core.time import MILLISECOND, Clock
from quorumquake.harness.feature import CheckCase, Phase, Stage, StopMode
from quorumquake.harness.feature.rare_hooks import PreparesCluster
from quorumquake.harness.feature.services import collects_garbage
from quorumquake.harness.program.process import run_command
from quorumquake.harness.program.supervisor import calling_user
from quorumquake.harness.recorded_check import RecordedCheck
from quorumquake.harness.records.program import NOT_STARTED, PROGRAM, Ending, Outcome, Step, last_output, output_path
from quorumquake.harness.system.aio import all_of, cancel_all, until, until_true
from quorumquake.workloads.parts.registry import traits_of

TIMEOUT_S: Final = 600.0
RECOVERY_S: Final = 60.0  # the longest wait for a cluster that does not serve
RETRY_S: Final = 10.0  # between two attempts of the last check
RESTART_S: Final = 1.0
_ATTEMPTS: Final = 3  # of the last check
_CONNECT_S: Final = 3.0
_WAIT_NS: Final = 100 * MILLISECOND
_QUOTED: Final = 8  # lines of output in an error


class OwnProgram(RecordedCheck, PreparesCluster):
    """Runs the preparation and the first check before the clients connect, and the last check after their last read."""

    stage = Stage.MAIN_PHASE  # the load must be gone before later features ask an idle cluster for its locks
    record = PROGRAM

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        own = ProgramOptions.read(spec)
        return bool(own.prepare or own.load or own.verify or own.restart_load or own.command_timeout_s)

    def refuse(self, workload: Workload) -> None:
        spec, own = self.spec, ProgramOptions.read(self.spec)
        given: dict[str, str] = {name: command for name in OWN_COMMANDS if (command := getattr(own, name))}
        if own.restart_load and not own.load:
            raise UsageError("--restart-load needs --load")
        if own.command_timeout_s and not (own.prepare or own.verify):
            raise UsageError("--command-timeout needs --prepare or --verify; --load runs until the healing")
        if lacking := [f"--{name}" for name, line in given.items() if line == RUNNING_CODE[name] or REMOVED in line]:
            raise UsageError(
                f"only the command line and a gate file can name a command: give {listed(lacking)} yourself, in full"
            )
        option = f"--{next(iter(given))}"
        if not spec.cluster_choice.real_tikv or spec.cluster_choice.in_kubernetes or spec.target:
            raise UsageError(f"{option} needs --cluster docker or --cluster pd://HOST:PORT, and no --target")
        if collects_garbage(self.features) or COLLECT_GARBAGE in traits_of(workload).needs:
            raise UsageError(
                f"{option} does not work in a run that collects garbage itself, which would break your transactions: "
                "omit --deep, or choose another workload"
            )

    # The run.

    def join(self) -> bool:
        assert self.run.folder is not None
        self._folder = self.run.folder
        self._own = ProgramOptions.read(self.spec)
        self._scratch = tempfile.TemporaryDirectory(prefix="quorumquake-", ignore_cleanup_errors=True)
        if caller := calling_user():
            os.chown(self._scratch.name, *caller)
        self._now: Callable[[], int] = int
        self._began = math.inf  # when the latest command started, on the event loop's clock
        self._is_healing = self._has_read = False
        self._unrecovered = ""  # what the history says against a recovery
        return True

    def close(self) -> None:
        self._scratch.cleanup()

    async def before_set_up(self, split_keys: Sequence[bytes]) -> None:
        """Run the preparation and the first check. Raises EnvironmentFailure unless both pass."""
        spec, cluster = self.spec, self.run.cluster
        tidb = list(facilities_of(cluster).tidb_addresses.values())
        host, _, port = next(iter(tidb), "").rpartition(":")
        values = {"PD": ",".join(cluster.pd_addresses), "TIDB": ",".join(tidb), "TIDB_HOST": host, "TIDB_PORT": port}
        values |= {"KEYSPACE": spec.keyspace, "CACERT": spec.cacert, "CERT": spec.cert, "KEY": spec.key}
        values |= {"SEED": str(spec.seed), "SCRATCH": self._scratch.name}
        self._variables = {f"QUORUMQUAKE_{name}": value for name, value in values.items()}
        servers = [*cluster.pd_addresses, *tidb]
        self._servers = {*servers} - {*await _closed(servers)}
        steps: dict[Step, str] = {"prepare": self._own.prepare, "first-verify": self._own.verify}
        for step, command in steps.items():
            if command:
                self.run.watcher.step(f"running your --{step.removeprefix('first-')} command")
                outcome = await self._carry_out(step, command, self._own.command_timeout_s or TIMEOUT_S, bool)
                PROGRAM.append(self._folder, [outcome])
                if not outcome.has_passed:
                    problem = f"before any fault, your {outcome.option} command {outcome.words}"
                    raise EnvironmentFailure("\n".join([problem, *last_output(self._folder, step, _QUOTED)]))

    async def _carry_out(self, step: Step, command: str, limit_s: float, must_stop: Callable[[], bool]) -> Outcome:
        now = asyncio.get_running_loop().time
        self._began = math.inf

        def on_start() -> None:
            self._began = now()

        def why_end() -> Ending | None:
            return "stopped" if must_stop() else "timeout" if now() - self._began > limit_s else None

        ending, code = await run_command(command, self._variables, output_path(self._folder, step), why_end, on_start)
        return Outcome(step, public_command(command), ending, code, round(max(now() - self._began, 0), 2), self._now())

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        self._began = math.inf
        self._load = asyncio.create_task(self._keep_loading())
        try:
            await until_true(lambda: self._load.done() or self._began < math.inf, TIMEOUT_S, 0.02)
            yield
        finally:
            errors = await cancel_all([self._load])
        if errors:
            raise errors[0]
        if self._own.verify and self._has_read and not self._must_stop():
            await self._verify()

    async def _keep_loading(self) -> None:
        while self._own.load and not self._is_healing:
            outcome = await self._carry_out("load", self._own.load, math.inf, lambda: self._is_healing)
            PROGRAM.append(self._folder, [outcome])
            if outcome.is_early:
                self.run.watcher.say(f"at {instant(outcome.time)}, your --load command {outcome.words}")
                if not self._own.restart_load or outcome.code in NOT_STARTED:
                    return
                await asyncio.sleep(RESTART_S)

    def background_task(self, clock: Clock, origin_ns: int) -> None:
        self._now = clock.now

    def observe(self, op: Op) -> None:
        if op.process != NEMESIS:
            if op.is_final and op.type != INVOKE:
                self._unrecovered = "" if op.type == OK else "the workload's last read had failed"
        elif op.f == HEAL_ALL:
            self._is_healing = True
        elif op.f == SETTLE and op.value.get("unsettled"):
            self._unrecovered = "not all regions had settled"

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        def after_healing() -> Generator:
            self._is_healing = True  # a run without a nemesis has no operation that heals
            return sequence(generator, each(await_load))

        def await_load(ctx: Context) -> NextOp:
            self._has_read = True
            return None if self._load.done() else later(ctx, ctx.time + _WAIT_NS)

        return deferred(after_healing) if phase == "final" else generator

    def _must_stop(self) -> bool:
        run = self.run
        run.watcher.tick()
        return run.is_asked_to_stop() or run.is_stopping(StopMode.ABORT) or run.is_stopping(StopMode.ENOUGH)

    async def _verify(self) -> None:
        """Run the last check until it passes, or has failed twice while the cluster served.

        An exit code does not say whether the data is wrong or a server was not ready, so one failure proves nothing.
        """
        failures = 0
        for attempt in range(_ATTEMPTS):
            if attempt and await until_true(self._must_stop, RETRY_S, 0.1):
                return
            self.run.watcher.step(f"running your --verify command{' again' if attempt else ''}")
            doubt = await until(self._why_not_serving, lambda why: not why or self._must_stop(), RECOVERY_S)
            limit_s = self._own.command_timeout_s or TIMEOUT_S
            outcome = await self._carry_out("verify", self._own.verify, limit_s, self._must_stop)
            if outcome.has_failed:
                outcome = replace(outcome, doubt=self._lasting_doubt() or doubt or await self._why_not_serving())
            PROGRAM.append(self._folder, [outcome])
            failures += outcome.has_failed and not outcome.doubt
            is_hopeless = outcome.ending != "exit" or outcome.code in NOT_STARTED or self._lasting_doubt()
            if outcome.has_passed or failures > 1 or is_hopeless:
                return

    def _lasting_doubt(self) -> str:
        nemesis = self.run.nemesis
        has_faults = nemesis is not None and (nemesis.in_force() or nemesis.maybe_in_force())
        return "a fault could not be undone" if has_faults else self._unrecovered

    async def _why_not_serving(self) -> str:
        """Return a clause if a server that answered at the start does not, or if our own client cannot read."""
        if closed := await _closed(sorted(self._servers)):
            return f"{listed(closed)} accepted no connection"
        assert self.run.workers is not None
        try:
            await self.run.workers.call("probe")
        except EnvironmentFailure:
            return "the workload's client could not read"
        return ""

    # The check.

    def judges(self, case: CheckCase) -> list[Checker]:
        return [ProgramChecker(PROGRAM.read(case.folder, case.history.attachments), ProgramOptions.read(self.spec))]


async def _closed(addresses: Sequence[str]) -> list[str]:
    """Return the addresses that accept no connection."""
    answers = await all_of(map(_accepts, addresses))
    return [address for address, accepts in zip(addresses, answers, strict=True) if not accepts]


async def _accepts(address: str) -> bool:
    host, _, port = address.rpartition(":")
    try:
        _, writer = await asyncio.wait_for(asyncio.open_connection(host.strip("[]"), port), _CONNECT_S)
    except OSError:
        return False
    writer.close()
    return True
