"""Reads the file of a program, and says what is wrong with a step."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.harness.core.encoding import decode
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.input_limits import TOML_SIZE, read_bytes
from quorumquake.harness.core.text import count, either
from quorumquake.harness.records.fuzz import request_steps
from quorumquake.harness.records.fuzz.steps import (
    ENDS,
    KEYS,
    MODES_OF_CALL,
    MOST_TXNS,
    SET_UPS,
    SUBSCRIBE,
    Program,
    Step,
)

_MOST_STEPS: Final = 200  # more than are ever drawn


def read_program(file: Path) -> Program:
    """Return the program in a file. Raises UsageError if it has an unknown word or an impossible step."""
    with UsageError.wrapping((msgspec.DecodeError, RecursionError), f"{file} is not the program.json of a finding"):
        content = msgspec.json.decode(decode(read_bytes(file, TOML_SIZE)).text)
        _require_fields(content, file)
        program = msgspec.convert(content, Program)
    most = request_steps.MOST_STEPS if program.requests else _MOST_STEPS
    if not 0 < len(program.steps) <= most:
        raise UsageError(f"{file} has {count(len(program.steps), 'step')}; a program has 1 to {most}")
    if program.requests:
        _require_requests(program, file)
        return program
    for number, step in enumerate(program.steps, start=1):
        where = f"{file}: step {number}: "
        if step.of:
            raise UsageError(f"{where}only a program with `requests` has `of`")
        _require_words(step, MODES_OF_CALL, [step.mode] if step.mode else [], KEYS, where)
        so_far = Program(program.steps[:number], program.pessimistic)
        if so_far.without(()).steps != so_far.steps:
            reason = _why_misplaced(so_far) if step.is_well_formed() else _why_malformed(step)
            raise UsageError(f"{file}: step {number}, {step.call}, is not possible: {reason}")
    return program


def program_notes(program: Program) -> list[str]:
    """Return a sentence for each pessimistic transaction that has no step, because its number may be a mistake."""
    idle = set(program.pessimistic) - {step.txn for step in program.steps if step.txn}
    return [f"pessimistic names transaction {txn}, which has no step" for txn in sorted(idle)]


def _require_fields(content: Any, file: Path) -> None:
    if not isinstance(content, dict):
        return
    require_names("field", content, Program.__struct_encode_fields__, f"{file} is not the program.json of a finding: ")
    steps = content.get("steps")
    for number, step in enumerate(steps if isinstance(steps, list) else (), start=1):
        if isinstance(step, dict):
            require_names("field", step, Step.__struct_encode_fields__, f"{file}: step {number}: ")


def _require_requests(program: Program, file: Path) -> None:
    """Check only the words of single requests. Whether a step is lawful depends on the answers."""
    if program.pessimistic:
        raise UsageError(f"{file}: a transaction of single requests is pessimistic by the `how` of its step begin")
    for number, step in enumerate(program.steps, start=1):
        where = f"{file}: step {number}: "
        _require_words(step, request_steps.FLAGS_OF_CALL, request_steps.flags_of(step), request_steps.KEYS, where)
        if step.keys != "".join(sorted(set(step.keys))):
            raise UsageError(f"{where}`keys` must be in order, each once")
        if (step.txn > 0) == (step.call in request_steps.OF_NOBODY) or step.txn < 0:
            raise UsageError(f"{where}`who` must be {'0' if step.call in request_steps.OF_NOBODY else 'at least 1'}")
        if not 0 <= step.of <= request_steps.MOST_COUNT:
            raise UsageError(f"{where}`of` must be from 0 to {request_steps.MOST_COUNT}")


def _require_words(step: Step, calls: Mapping[str, Sequence[str]], given: Sequence[str], keys: str, where: str) -> None:
    """Raise a UsageError for an unknown call, ``how`` or key. ``given`` has the words in the step's ``how``."""
    require_names("call", [step.call], calls, where)
    modes = [mode for mode in calls[step.call] if mode]
    if step.mode and not modes:
        raise UsageError(f"{where}{step.call} takes no `how`; remove it")
    require_names("`how`", given, modes, where)
    require_names("key", step.keys, keys, where)


def _why_malformed(step: Step) -> str:
    """Return which field of a step does not fit its call. All its words must be known."""
    modes = MODES_OF_CALL[step.call]
    if step.mode not in modes:
        return f"it needs `how`: {either(list(modes))}"
    txns = range(MOST_TXNS + 1)
    if any(msgspec.structs.replace(step, txn=txn).is_well_formed() for txn in txns):
        outside, inside = (msgspec.structs.replace(step, txn=txn).is_well_formed() for txn in (0, 1))
        return f"`who` must be from {int(not outside)} to {MOST_TXNS}" if inside else "`who` must be 0"
    subsets = ("".join(key for at, key in enumerate(KEYS) if bits >> at & 1) for bits in range(1 << len(KEYS)))
    fitting = [keys for keys in subsets if any(Step(txn, step.call, keys, step.mode).is_well_formed() for txn in txns)]
    return "it takes no `keys`" if fitting == [""] else f"`keys` must be {either([repr(keys) for keys in fitting])}"


def _why_misplaced(program: Program) -> str:
    """Return why the last step of a program cannot follow the others."""
    *earlier, step = program.steps
    if step.call in SET_UPS:
        return "extreme arguments and the histories of keys must come before all other steps"
    if step.call == "repeat":
        return f"transaction {step.txn} must end first"
    if any(other.txn == step.txn and other.call in ENDS for other in earlier):
        return f"transaction {step.txn} has ended"
    if {SUBSCRIBE, "pipelined"} <= program.kinds:
        return "TiCDC does not support pipelined transactions, so their programs cannot subscribe"
    if step.mode == "pipelined":
        return "a pipelined transaction is optimistic, and neither locks nor scans"
    return f"transaction {step.txn} must be listed in `pessimistic`"
