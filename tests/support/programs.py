"""Programs of fuzz in short, and a store in memory that carries them out one step at a time."""

from quorumquake.harness.records.fuzz.steps import (
    CLOSING,
    INITIAL,
    KINDS,
    READS,
    REQUESTS,
    SCANS,
    UNDONE,
    WRITES,
    Program,
    Step,
    StepOutcome,
    Trace,
)


def step_of(text):
    """Read ``1 get a follower``: the transaction, the call, and keys and way if it has them."""
    who, call, *rest = text.split()
    how = rest.pop() if rest and rest[-1] in (*KINDS, *REQUESTS) else ""
    return Step(int(who), call, "".join(rest), how)


def program_of(text, pessimistic=()):
    return Program(tuple(step_of(each) for each in text.split(";")), tuple(pessimistic))


def carry_out(program, wrong_value=lambda *_: False):
    """Run the reads and writes under snapshot isolation. ``wrong_value(step, steps_before)`` spoils a read."""
    versions, txns, outcomes = [(0, INITIAL)], {}, []
    steps = (*program.steps, CLOSING)
    for now, step in enumerate(steps, start=1):
        start, writes = txns.setdefault(step.txn, (now, {})) if step.txn else (now, {})
        seen = next(state for ts, state in reversed(versions) if ts <= start)
        status, said = "ok", {}
        if step.call in READS:
            pairs = [(key, (seen | writes)[key]) for key in step.keys]
            if wrong_value(step, steps[: now - 1]):
                pairs = [(key, value if key in writes else "99") for key, value in pairs]
            pairs = [pair for pair in pairs if pair[1] or step.call not in SCANS]
            said = {"ts": start, "values": tuple(pairs[:: -1 if "reverse" in step.call else 1])}
        elif step.call == "insert" and (seen | writes)[step.keys]:
            status = "fail"
        elif step.call in WRITES and step.mode != UNDONE:
            writes[step.keys] = "" if step.call == "delete" else str(now)
        elif step.call == "commit":
            others = [other for who, (_, other) in txns.items() if who != step.txn and other.get("ts", 0) > start]
            if any(other.keys() & writes.keys() for other in others):
                status = "fail"
            else:
                versions.append((now, versions[-1][1] | writes))
                said = {"ts": now}
                writes["ts"] = now
        outcomes.append(StepOutcome(status, 2 * now, 2 * now + 1, start_ts=start if step.txn else 0, **said))
    return Trace(program, tuple(outcomes))
