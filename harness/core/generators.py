"""Generators decide which operation comes next. Small ones are combined into the generator of a test.

As in Jepsen, ``next`` returns an operation and ``update`` receives what happened. A generator never waits and never
reads a clock, so it can be simulated without a cluster (``harness.core.generator_simulation``).

One rule matters to authors of generators. If ``next`` returns an operation whose time is not in the future, the caller
must carry it out. An operation in the future (``later``) is only a hint when to ask again.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeGuard

from quorumquake.harness.core.interfaces import PENDING, Context, Generator, Pending
from quorumquake.harness.core.op import DUE, FINAL, INFO, INVOKE, NEMESIS, OK, Op
from quorumquake.harness.core.planned import PlannedOp
from quorumquake.harness.core.rng import Stream

NextOp = Op | Pending | None


def fill(ctx: Context, f: str, value: Any = None) -> Op | Pending:
    """Return the invocation of ``f`` by the first free process, or ``PENDING`` if no process is free.

    The nemesis carries it out only if the context has no other process (see ``on_nemesis``).
    """
    for thread in ctx.free:
        if isinstance(thread, int):
            return Op(0, ctx.time, ctx.processes[thread], INVOKE, f, value)
    if ctx.free and not any(isinstance(thread, int) for thread in ctx.processes):
        return Op(0, ctx.time, NEMESIS, INFO, f, value)
    return PENDING


def later(ctx: Context, when: int) -> Op:
    """Return the hint to ask again at ``when``, in nanoseconds since the start of the run."""
    return Op(0, max(when, ctx.time + 1), NEMESIS, INFO, "later")


def is_taken(answer: NextOp, ctx: Context) -> TypeGuard[Op]:
    """Whether a generator's answer is an operation that is due now, so that the caller must carry it out."""
    return isinstance(answer, Op) and answer.time <= ctx.time


class Wrapper:
    """A generator that modifies another one."""

    def __init__(self, inner: Generator) -> None:
        self.inner = inner

    def update(self, op: Op) -> None:
        """Pass the operation to the inner generator."""
        self.inner.update(op)


class Modified:
    """A generator that consists of functions. Without ``update``, the inner generator gets the updates, if any."""

    def __init__(
        self, inner: Generator | None, next_op: Callable[[Context], NextOp], update: Callable[[Op], None] | None = None
    ) -> None:
        self.next = next_op
        self.update: Callable[[Op], None] = update or (inner.update if inner is not None else lambda _: None)


# Simple generators.


def each(make: Callable[[Context], NextOp]) -> Generator:
    """Return a generator that calls ``make`` for each operation."""
    return Modified(None, make)


def repeat(f: str, value: Any = None) -> Generator:
    """Repeat the same operation forever."""
    return each(lambda ctx: fill(ctx, f, value))


def deferred(make: Callable[[], Generator]) -> Generator:
    """Return a generator that calls ``make`` when it is first asked, and then delegates to the result."""
    made: Generator | None = None

    def next_op(ctx: Context) -> NextOp:
        nonlocal made
        if made is None:
            made = make()
        return made.next(ctx)

    return Modified(None, next_op, lambda op: None if made is None else made.update(op))


def at_times(schedule: Sequence[tuple[int, Op]]) -> Generator:
    """Give operations at fixed times, in nanoseconds since the first call of this generator.

    The nemesis carries out its own operations, and the first free process all others. An operation is late if no thread
    is free at its time.
    """
    left = deque(sorted(schedule, key=lambda entry: entry[0]))
    start: int | None = None

    def next_op(ctx: Context) -> NextOp:
        nonlocal start
        if start is None:
            start = ctx.time
        if not left:
            return None
        due, op = left[0]
        if start + due > ctx.time:
            return later(ctx, start + due)
        for thread in ctx.free:
            process = ctx.processes[thread]
            if (process == NEMESIS) == (op.process == NEMESIS):
                left.popleft()
                return op.replace(time=ctx.time, process=process, type=INFO if process == NEMESIS else INVOKE)
        return PENDING

    return each(next_op)


def written(operations: Iterable[PlannedOp]) -> Generator:
    """Return a generator of planned operations.

    Each goes to its client at its time, or as soon as that client is free.
    """
    left: dict[int | str, deque[PlannedOp]] = {}
    for op in sorted(operations, key=lambda op: op.start):
        left.setdefault(op.client, deque()).append(op)
    start: int | None = None

    def next_op(ctx: Context) -> NextOp:
        nonlocal start
        if start is None:
            start = ctx.time
        if not left:
            return None
        waiting = [thread for thread in ctx.free if thread in left]
        if not waiting:
            return PENDING
        thread = min(waiting, key=lambda thread: left[thread][0].start)
        op = left[thread][0]
        if start + op.start > ctx.time:
            return later(ctx, start + op.start)
        left[thread].popleft()
        if not left[thread]:
            del left[thread]
        return Op(-1, ctx.time, ctx.processes[thread], INVOKE, op.f, op.value, ext=op.modes or None)

    return each(next_op)


# Modifiers.


def limit(generator: Generator, count: int) -> Generator:
    """Stop after ``count`` operations."""

    def next_op(ctx: Context) -> NextOp:
        nonlocal count
        if count <= 0:
            return None
        answer = generator.next(ctx)
        if is_taken(answer, ctx):
            count -= 1
        return answer

    return Modified(generator, next_op)


def time_limit(generator: Generator, duration: int) -> Generator:
    """Stop ``duration`` nanoseconds after the first call. Open operations can finish."""
    end: int | None = None

    def next_op(ctx: Context) -> NextOp:
        nonlocal end
        if end is None:
            end = ctx.time + duration
        if ctx.time >= end:
            return None
        answer = generator.next(ctx)
        if isinstance(answer, Op) and answer.time > end:
            # Not None: the inner generator may have an operation before the end, when a thread becomes free.
            return later(ctx, end)
        return answer

    return Modified(generator, next_op)


def unless(generator: Generator, is_over: Callable[[], bool]) -> Generator:
    """Stop as soon as a condition holds. Open operations can finish."""
    return Modified(generator, lambda ctx: None if is_over() else generator.next(ctx))


def until(generator: Generator, holds: Callable[[], bool], every_ns: int) -> Generator:
    """Stop ``generator`` once ``holds()`` is true. This costly condition is checked only every ``every_ns``."""
    due: int | None = None
    is_over = False

    def next_op(ctx: Context) -> NextOp:
        nonlocal due, is_over
        if not is_over and (due is None or ctx.time >= due):
            is_over = due is not None and holds()
            due = ctx.time + every_ns
        return None if is_over else generator.next(ctx)

    return Modified(generator, next_op)


def observed(generator: Generator, observe: Callable[[Op], None]) -> Generator:
    """Pass each invocation and completion to ``observe`` before the generator gets it."""

    def update(op: Op) -> None:
        observe(op)
        generator.update(op)

    return Modified(generator, generator.next, update)


def stagger(
    generator: Generator, interval: int | Callable[[int], int], name: str = "stagger", *, note_due: bool = False
) -> Generator:
    """Give one operation per ``interval`` nanoseconds on average, over all threads, with uniformly random gaps.

    ``interval`` may be a function of the time. An interval of 0 means no pauses. With ``note_due``, each operation has
    its planned start in ``ext``.

    Several in one test need different names, because the name selects the stream of random numbers.
    """
    stream: Stream | None = None
    due = 0

    def next_op(ctx: Context) -> NextOp:
        nonlocal stream, due
        if stream is None:
            stream = ctx.streams("generator", name)
            due = ctx.time
        if ctx.time < due:
            return later(ctx, due)
        answer = generator.next(ctx)
        if is_taken(answer, ctx):
            if note_due:
                answer = answer.replace(ext={**(answer.ext or {}), DUE: due})
            # A timer that fires a little late does not lower the rate, and no burst follows an outage.
            mean = interval if isinstance(interval, int) else interval(ctx.time)
            due = max(due, ctx.time - mean) + stream.between(0, 2 * mean)
        return answer

    return Modified(generator, next_op)


def until_ok(generator: Generator) -> Generator:
    """Stop after the first operation that is ``ok``."""
    busy: set[int | str] = set()
    is_done = False

    def next_op(ctx: Context) -> NextOp:
        answer = None if is_done else generator.next(ctx)
        if is_taken(answer, ctx):
            busy.add(answer.process)
        return answer

    def update(op: Op) -> None:
        nonlocal is_done
        if op.type != INVOKE and op.process in busy:
            busy.discard(op.process)
            is_done = is_done or op.type == OK
        generator.update(op)

    return Modified(generator, next_op, update)


def marked_final(generator: Generator) -> Generator:
    """Mark the generator's operations as belonging to the final phase."""

    def next_op(ctx: Context) -> NextOp:
        answer = generator.next(ctx)
        if is_taken(answer, ctx) and not answer.is_final:
            return answer.replace(ext={**(answer.ext or {}), FINAL: True})
        return answer

    return Modified(generator, next_op)


def _on_threads(generator: Generator, *, nemesis: bool) -> Generator:
    def next_op(ctx: Context) -> NextOp:
        if ctx.narrowed is not None:
            return generator.next(ctx.narrowed(ctx.time, nemesis))
        free = tuple([thread for thread in ctx.free if isinstance(thread, str) == nemesis])
        processes = {thread: process for thread, process in ctx.processes.items() if isinstance(thread, str) == nemesis}
        return generator.next(Context(ctx.time, free, processes, ctx.streams))

    def update(op: Op) -> None:
        if (op.process == NEMESIS) == nemesis:
            generator.update(op)

    return Modified(generator, next_op, update)


def on_nemesis(generator: Generator) -> Generator:
    """Let the nemesis carry out the operations."""
    return _on_threads(generator, nemesis=True)


def clients(generator: Generator) -> Generator:
    """Let clients carry out the operations."""
    return _on_threads(generator, nemesis=False)


def each_process(make: Callable[[], Generator]) -> Generator:
    """Give each process its own generator from ``make``. Stop when each current process's generator has stopped.

    The successor of a retired process gets a new generator.
    """
    generators: dict[int | str, Generator] = defaultdict(make)
    done: set[int | str] = set()

    def next_op(ctx: Context) -> NextOp:
        hints: list[Op] = []
        for thread in ctx.free:
            if (process := ctx.processes[thread]) in done:
                continue
            answer = generators[process].next(Context(ctx.time, (thread,), {thread: process}, ctx.streams))
            if is_taken(answer, ctx):
                return answer
            if answer is None:
                done.add(process)
                del generators[process]
            elif isinstance(answer, Op):
                hints.append(answer)
        without_hint = None if done.issuperset(ctx.processes.values()) else PENDING
        return min(hints, key=lambda hint: hint.time, default=without_hint)

    def update(op: Op) -> None:
        generator = generators.get(op.process)
        if generator is not None:
            generator.update(op)
        if op.type == INFO and op.process != NEMESIS:  # the process is retired
            generators.pop(op.process, None)
            done.discard(op.process)

    return Modified(None, next_op, update)


# Combinations.


def sequence(*generators: Generator) -> Generator:
    """Run generators one after the other. The last operations of one may overlap the first operations of the next."""
    left = list(generators)

    def next_op(ctx: Context) -> NextOp:
        while left:
            answer = left[0].next(ctx)
            if answer is not None:
                return answer
            left.pop(0)
        return None

    return Modified(None, next_op, lambda op: left[0].update(op) if left else None)


def phases(*generators: Generator) -> Generator:
    """Run generators one after the other. Before each one, wait until all operations are complete."""
    until_all_are_free = each(lambda ctx: None if len(ctx.free) == len(ctx.processes) else PENDING)
    parts: list[Generator] = []
    for generator in generators:
        parts += [until_all_are_free, generator]
    return sequence(*parts)


def any_of(*generators: Generator) -> Generator:
    """Run generators concurrently. Stop when all have stopped."""
    left = list(generators)

    def next_op(ctx: Context) -> NextOp:
        soonest: Op | None = None
        pending = False
        for generator in list(left):
            answer = generator.next(ctx)
            if answer is None:
                left.remove(generator)
            elif isinstance(answer, Pending):
                pending = True
            elif answer.time <= ctx.time:
                # It moves to the end, so that a generator that is always ready does not starve the others.
                left.remove(generator)
                left.append(generator)
                return answer
            elif soonest is None or answer.time < soonest.time:
                soonest = answer
        return soonest if soonest is not None else (PENDING if pending else None)

    def update(op: Op) -> None:
        for generator in left:
            generator.update(op)

    return Modified(None, next_op, update)


def mix(*generators: Generator, name: str = "mix") -> Generator:
    """Let a random generator give each operation, all with the same probability. Stop when all have stopped.

    Each process has random numbers of its own, so they do not depend on the timing of other processes.
    """
    left = list(generators)
    streams: dict[int | str, Stream] = {}
    chosen: dict[int | str, Generator] = {}

    def next_op(ctx: Context) -> NextOp:
        nonlocal left, chosen
        threads = [thread for thread in ctx.free if isinstance(thread, int)] or ctx.free
        if not threads:
            return PENDING
        process = ctx.processes[threads[0]]
        while left:
            if process not in streams:
                streams[process] = ctx.streams("generator", name, process)
            generator = chosen[process] = chosen.get(process) or streams[process].choice(left)
            answer = generator.next(ctx)
            if answer is not None:
                if is_taken(answer, ctx):
                    del chosen[process]
                return answer
            left = [other for other in left if other is not generator]
            chosen = {of: other for of, other in chosen.items() if other is not generator}
        return None

    def update(op: Op) -> None:
        if op.type == INFO and op.process != NEMESIS:
            streams.pop(op.process, None)  # the process is retired
            chosen.pop(op.process, None)
        for generator in left:
            generator.update(op)

    return Modified(None, next_op, update)
