"""Latencies, throughput and the share served of drawn runs, held against what the simulation really did.

The truth does not come from the history. A tap notes what each client got and when, by the clock of the simulated
cluster, and when the generator had planned each operation. ``QUORUMQUAKE_SEEDS=84`` draws 504 runs.
"""

import inspect
import json
import math
import random
import re
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

import pytest

from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.compare.command import _read_run
from quorumquake.harness.core import generators, interpreter
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import DUE, NEMESIS, OK
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.gate.limits import GateLimit
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run import phases
from quorumquake.harness.run.plan import make_spec
from quorumquake.reports.statistics.overview import overview
from tests.reports import made
from tests.support import properties

LIMIT_S = 20
NO_ANSWER = ("unavailable", "timeout", "no-client")
SHARES = {"p50": 0.5, "p95": 0.95, "p99": 0.99}


@dataclass
class Call:
    """An operation that a client carried out. Times are in ns; ``due`` is None if it was no part of the load."""

    due: int | None
    start: int
    end: int
    is_ok: bool
    is_answered: bool
    is_counted: bool


@dataclass
class Truth:
    """What the clients did, and for each operation that never began, how long it had been due when that was decided."""

    calls: list[Call] = field(default_factory=list)
    dues: dict[tuple[int, int], int] = field(default_factory=dict)  # by the start and the process
    never_began: list[float] = field(default_factory=list)
    next_due: int = 0
    skipped: int = 0

    def tap(self, monkeypatch, gap):
        invoke = interpreter.GuardedClient.invoke

        async def tapped(client, op):
            done = await invoke(client, op)
            if op.process != NEMESIS:
                due = op.value.get(DUE) if isinstance(op.value, dict) else None
                due = self.dues.get((op.time, op.process)) if gap else due
                is_answered = done.type == OK or (done.type == "fail" and done.error_word not in NO_ANSWER)
                is_counted = not (op.is_uncounted or op.is_between_epochs)  # these are the harness's own
                self.calls.append(Call(due, op.time, client._clock.now(), done.type == OK, is_answered, is_counted))
            return done

        def stagger(generator, interval, name, **options):
            paced = generators.stagger(generator, interval, name, **options)

            def next_op(ctx):
                due = inspect.getclosurevars(paced.next).nonlocals["due"]
                answer = paced.next(ctx)
                if generators.is_taken(answer, ctx):
                    self.dues[ctx.time, answer.process] = due
                    self._drop(due, ctx.time - gap, ctx.time, gap)
                    self.next_due = inspect.getclosurevars(paced.next).nonlocals["due"]
                return answer

            return generators.Modified(paced, next_op)

        monkeypatch.setattr(interpreter.GuardedClient, "invoke", tapped)
        if gap:
            monkeypatch.setattr(phases, "stagger", stagger)

    def _drop(self, due, until, now, gap):
        """The plan skips the time from ``due`` to ``until``. Each whole gap of all skipped time is one operation."""
        number, self.skipped = divmod(self.skipped + max(until - due, 0), gap)
        self.never_began += [now - until + gap * step for step in range(number)]

    def conclude(self, spec, gap):
        """Add what was due at the end. Payments are due on a grid, and wait at least until they are dropped."""
        if gap:
            self._drop(self.next_due - gap, spec.time_limit_ns - gap, spec.time_limit_ns, gap)
        else:
            self.never_began = [None] * max(round(1.5 * spec.payments * LIMIT_S) - len(self.load), 0)

    @property
    def load(self):
        return [call for call in self.calls if call.due is not None]

    def latency(self, share, unfinished):
        """Return a percentile in seconds. ``unfinished`` maps the time of an operation without an answer."""
        times = [call.end - call.due if call.is_answered else unfinished(call.end - call.due) for call in self.load]
        times = sorted([*times, *map(unfinished, self.never_began)])
        rank = math.ceil(share * len(times))
        return 0 if rank < 1 else math.inf if rank > len(times) else times[rank - 1] / SECOND

    def served(self):
        """Return the share of the time that lies between two successes at most a second apart, while clients tried."""
        calls = sorted((call for call in self.calls if call.is_counted), key=lambda call: call.start)
        periods = []
        for call in calls:
            if not periods or call.start - periods[-1][1] > SECOND:
                periods.append([call.start, call.end])
            periods[-1][1] = max(periods[-1][1], call.end)
        successes = sorted(call.end for call in calls if call.is_ok)
        marks = ([begin, *(time for time in successes if begin <= time <= end), end] for begin, end in periods)
        gaps = [later - earlier for times in marks for earlier, later in pairwise(times)]
        return sum(gap for gap in gaps if gap <= SECOND) / sum(gaps)


def drawn_spec(seed, out):
    draw = random.Random(seed)
    faults = draw.choice(["none", "kill", "pause", "partition", "network", "kill,partition", "all", "all"])
    options = {"seed": seed, "nemesis": faults, "time_limit": LIMIT_S, "latency": draw.choice([1, 1, 20]), "out": out}
    if seed % 6 == 5:
        return make_spec(
            "payments", payments=draw.choice([10, 20]), **options, **draw.choice([{}, {"concurrency": 12}])
        )
    options |= {"rate": draw.choice([25, 40]), "concurrency": draw.choice([3, 10, 30])}
    workload = draw.choice(["bank", "register", "set", "append"])
    options |= {"epoch_size": 200} if seed % 6 == 4 and workload != "set" else {}  # a set has no epochs
    return make_spec(workload, **options)


@pytest.mark.long
@pytest.mark.parametrize("seed", sorted({*range(6 * properties.SEEDS), 126, 137}))  # in these two, few clients are free
def test_each_published_figure_is_what_happened(seed, tmp_path, monkeypatch):
    spec, truth, kept = drawn_spec(seed, tmp_path), Truth(), []
    gap = round(SECOND / spec.rate) if spec.rate else 0
    truth.tap(monkeypatch, gap)
    monkeypatch.setattr(RunTrial, "run", lambda _, plan, run=RunTrial.run: kept.append(run(_, plan)) or kept[0])
    outcome = RunTrial(spec).carry_out()
    assert outcome.code in (ExitCode.VALID, ExitCode.UNKNOWN)
    truth.conclude(spec, gap)
    planned = len(truth.load) + len(truth.never_began)
    gave_up = sum(not call.is_answered for call in truth.load)

    # Operations that never began have no times of their own. A long run rounds latencies by up to 1 %.
    ranks, seconds = 0.01 + (0.1 if truth.never_began else 0) * len(truth.never_began) / planned, 2 * gap / SECOND
    seconds = seconds if any(call.start > call.due for call in truth.load) else 0
    ranks = ranks if seconds or truth.never_began else 0
    for name, share in SHARES.items():
        least, basis = outcome.measures[name], outcome.bases[name]
        assert (basis.answered, basis.gave_up) == (len(truth.load) - gave_up, gave_up)
        assert basis.never_began == pytest.approx(len(truth.never_began), abs=2 + 0.005 * planned)
        lowest = truth.latency(share - ranks, lambda took: took or 0) * 0.99 - seconds
        highest = truth.latency(share + ranks, lambda took: math.inf if took is None else took) * 1.01 + seconds
        assert lowest <= least <= highest
        lowest, highest = (truth.latency(share + side, lambda _: math.inf) for side in (-ranks, ranks))
        assert lowest * 0.99 - seconds <= (math.inf if basis.most is None else basis.most) <= highest * 1.01 + seconds

        # A gate decides by these bounds, and prints them.
        below, above = (
            GateLimit.read(f"{name} < {bound:.9f}s") for bound in (least / 2 + 1e-9, (basis.most or 99) * 2)
        )
        assert below.judge(outcome).verdict == ("broken" if least else "unknown")
        assert above.judge(outcome).verdict == ("unknown" if basis.most is None else "holds")

    end = max(call.start for call in truth.load)
    end = max(end, min(spec.time_limit_ns, max(call.end for call in truth.load)))
    successes = sum(call.is_ok and call.end <= end for call in truth.load)
    assert outcome.measures["throughput"] == pytest.approx(successes * SECOND / end, rel=0.01)
    assert outcome.measures["unanswered"] == pytest.approx((gave_up + len(truth.never_began)) / planned, abs=0.01)

    folder = RunFolder(Path(outcome.folder))
    (stats,) = (it for it in json.loads(folder.results.read_text())["verdicts"] if it["checker"] == "stats")
    assert outcome.effort.served_share == stats["details"]["served_share"] == pytest.approx(truth.served(), abs=0.005)
    screen = made.screen(kept[0].results, overview(kept[0].history, spec.concurrency), folder)
    if shown := re.search(r"served +(all|\d+)", screen):  # a full screen leaves the line out
        assert shown[1].replace("all", "100") == str(int(100 * outcome.effort.served_share))

    compared = _read_run(folder, spec, read_results(folder), "")
    assert compared.bases == {name: outcome.bases[name] for name in SHARES}
    assert all(compared.measures[name] == outcome.measures[name] for name in (*SHARES, "throughput"))


@pytest.mark.long
def test_few_clients_account_for_as_many_operations_as_many_clients_begin(tmp_path):
    options = {"seed": 141, "nemesis": "none", "time_limit": LIMIT_S, "latency": 20, "rate": 40, "out": tmp_path}
    few, many = (RunTrial(make_spec("append", concurrency=n, **options)).carry_out().bases["p99"] for n in (3, 60))
    assert (many.never_began, many.gave_up, few.gave_up) == (0, 0, 0)
    assert few.never_began > 100
    chance = 3 * math.sqrt(few.never_began / 3)  # of the random gaps that only the second run has drawn
    assert few.answered + few.never_began == pytest.approx(many.answered, abs=chance)
