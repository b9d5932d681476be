"""The edits by which the shrinker simplifies a program of single requests. The clients skip any unlawful step."""

from collections.abc import Iterator

from msgspec.structs import replace

from quorumquake.harness.records.fuzz.request_steps import COUNTED, flags_of
from quorumquake.harness.records.fuzz.steps import Program, Step


def plainer_request(step: Step) -> Iterator[Step]:
    """Yield simpler replacements for a step, the simplest first."""
    flags = flags_of(step)
    if len(flags) > 1:
        yield replace(step, mode="")
    for flag in flags:
        yield replace(step, mode=" ".join(other for other in flags if other != flag))
    if step.call in ("scan", "batch-get"):
        yield from (Step(step.txn, "get", key) for key in step.keys)
    if len(step.keys) > 1:
        yield from (replace(step, keys=key) for key in step.keys)
    if step.keys and step.call in ("prewrite", "flush", "commit", "rollback"):
        yield replace(step, keys="")
    if step.of and step.call in COUNTED:
        yield from (replace(step, of=count) for count in sorted({0, 1, step.of // 2, step.of - 1} - {step.of}))


def renumbered(program: Program) -> Program:
    """Return the same program with its clients numbered from 1, in the order in which they begin."""
    named = dict.fromkeys(step.txn for step in program.steps if step.txn)
    numbers = {old: new for new, old in enumerate(named, start=1)}
    steps = (
        replace(step, txn=numbers.get(step.txn, 0), of=step.of if step.call in COUNTED else numbers.get(step.of, 0))
        for step in program.steps
    )
    return Program(tuple(steps), requests=True)
