"""What the clients of a drawn program try to do. Each reacts to its answers roughly as client-go does."""

from typing import Final

from quorumquake.harness.fuzz.requests.clients.world import Client, Inquiry
from quorumquake.harness.fuzz.requests.sketch import Script, Sketch
from quorumquake.harness.records.fuzz.request_steps import COMPUTED, INDEX, INDEXED, ROWS
from quorumquake.harness.records.fuzz.steps import Step

_TRIES: Final = 3
_FURTHER_KEYS: Final = (13, 13, 13, 260)  # TiKV has another path for over 12 mutations, and batches of 256 keys
_RECORDS: Final = (1, 7, 8, 9, 15, 16, 16, 17, 34)  # of a key; TiKV seeks instead of stepping after 8, 16 or 32
_MODES: Final = frozendict({"pessimistic": 55, "async": 55, "one-phase": 35, "causal": 35, "tight": 25, "long-ttl": 25})
_TRAITS: Final = frozendict({"fast-assertions": 20, "strict-assertions": 20, "replicated": 12, "imported": 4})


def writer(sketch: Sketch) -> Script:
    """Lock, write and commit some keys."""
    who = sketch.new_number()
    is_pipelined = sketch.may("pipelined", 25) and "subscribe" not in sketch.world.used
    yield Step(who, "begin", "", sketch.flags(_TRAITS, "pipelined") if is_pipelined else sketch.flags(_MODES | _TRAITS))
    client = sketch.world.clients[who]
    if sketch.percent(12):
        yield from _read(sketch, who)
    if is_pipelined:
        yield from _flush(sketch, who, client)
    else:
        # The last row is for shared locks.
        keys = sketch.some(sketch.rows[:-1] if sketch.may("shared-lock", 70) else sketch.rows)
        if sketch.may("one-phase", 25 if client.is_pessimistic else 5):
            yield from _outdate(sketch, sketch.stream.choice(keys))
        if client.is_pessimistic:
            yield from _lock(sketch, who, client, keys)
        yield from _write(sketch, who, client, keys)
        if not sketch.may("rollback", 3):
            if not client.flags.isdisjoint(COMPUTED):
                yield from _let_overtake(sketch, who)
            yield from _send(sketch, who, client, "prewrite")
    yield from _end(sketch, who, client)


def _outdate(sketch: Sketch, key: str) -> Script:
    """Let others change a key after a transaction has begun, and perhaps add a lock or rollback record on top."""
    yield Step(0, "versions", key, sketch.one_of("", "", "long", "delete"), 1)
    if sketch.percent(70):
        yield Step(0, "versions", key, sketch.one_of("lock-only", "rolled-back"), 1)


def _let_overtake(sketch: Sketch, who: int) -> Script:
    """Sometimes take the timestamps of the next request early, and let a later reader come first."""
    chance = 60 if "tight" in sketch.world.clients[who].flags else 20
    if sketch.may("stamp", chance) and sketch.add(Step(who, "stamp")) and sketch.percent(65):
        if sketch.percent(60):
            yield Step(0, "tick")  # the reader then passes a tight ``max_commit_ts``
        yield Step(other := sketch.new_number(), "begin")
        yield from _read(sketch, other)


def _lock(sketch: Sketch, who: int, client: Client, keys: str) -> Script:
    is_fair = sketch.may("fair-lock", 45)
    groups = [keys] if not is_fair and sketch.percent(55) else sketch.stream.shuffle(keys)
    for group in groups:
        if client.locked and sketch.percent(15):
            continue  # its prewrite will check the constraint
        yield from _lock_group(sketch, who, client, group, is_fair=is_fair)
    for key in sketch.rows:
        if (
            key not in client.asked
            and client.primary
            and sketch.may("shared-lock", 80 if key == sketch.rows[-1] else 20)
        ):
            for _ in range(sketch.stream.between(1, 2)):
                yield Step(who, "lock", key, sketch.flags({"waits": 15}, "shared-lock", sketch.fault(2)))
                yield from _wake(sketch, who, client)
                yield from settle(sketch, who)
    if client.locked and sketch.may("heartbeat", 12):
        yield from _heartbeat(sketch, who, "")
    has_stragglers = any(held.client is client for held in sketch.world.held)  # one may replace a lost lock
    if client.locked and sketch.may("lose-lock", 60 if has_stragglers else 20):
        yield Step(who, "lose-lock", sketch.some([key for key in client.locked if key in ROWS]))
        if has_stragglers and sketch.percent(70):
            yield Step(who, "late", "", "of-lock")


def _lock_group(sketch: Sketch, who: int, client: Client, keys: str, *, is_fair: bool) -> Script:
    further = _further_keys(sketch) if not is_fair else 0
    for _ in range(_TRIES + 1):
        if_exists = "lock-if-exists" if len(keys) == 1 else ""
        answers = sketch.one_of("", "values", "values", "existence", "absent", if_exists)
        flags = sketch.flags({"old-ts": 25, "waits": 20}, answers, "fair-lock" if is_fair else "", sketch.fault())
        yield Step(who, "lock", keys, flags, further)
        yield from _wake(sketch, who, client)
        is_locked = keys[0] in client.locked
        if is_locked and not (is_fair and sketch.percent(25)):
            return
        if sketch.may("unlock", 45 if is_locked else 20):
            yield Step(who, "unlock", keys, sketch.fault())
        yield from settle(sketch, who)
        if sketch.percent(12):
            return


def _wake(sketch: Sketch, who: int, client: Client) -> Script:
    while client.waiting:
        yield Step(who, "wake") if sketch.percent(12) else None


def _further_keys(sketch: Sketch) -> int:
    return sketch.stream.choice(_FURTHER_KEYS) if sketch.percent(3) else 0


def _write(sketch: Sketch, who: int, client: Client, keys: str) -> Script:
    for key in keys:
        if client.is_pessimistic and key not in client.locked and client.locked and sketch.percent(40):
            continue
        op = (
            "insert"
            if key in client.absent
            else sketch.one_of("", "", "", "", "delete", "lock-only", "insert", "check")
        )
        assertion = sketch.one_of("", "exists", "exists", "absent") if client.assertion_level != "Off" else ""
        flags = sketch.flags({"long": 25, "index": 40 if key == INDEXED else 0}, op, assertion)
        yield Step(who, "write", key, flags, _further_keys(sketch))
        if key not in client.buffer and key not in client.locked:
            yield Step(who, "write", key)


def _send(sketch: Sketch, who: int, client: Client, call: str) -> Script:
    """Prewrite or flush the buffer, in one batch or key by key, with retries."""
    is_whole = sketch.percent(85 if "one-phase" in client.flags else 35)
    for _ in range(len(sketch.rows) + 2 * _TRIES):
        plan = client.commit
        waiting = {*plan.missing} if plan and plan.missing else {*client.buffer, *(() if plan else client.locked)}
        if not waiting or (plan and plan.state != "writing"):
            return
        named = sorted(key for key in waiting if len(key) == 1)
        yield Step(who, call, "" if is_whole or not named else sketch.stream.choice(named), sketch.fault())
        yield from settle(sketch, who)
        if sketch.percent(3):
            return


def _flush(sketch: Sketch, who: int, client: Client) -> Script:
    for _ in range(sketch.stream.between(1, 3)):
        yield from _write(sketch, who, client, sketch.some(sketch.rows))
        yield from _send(sketch, who, client, "flush")
        if sketch.percent(30):
            yield from _heartbeat(sketch, who, sketch.flags({"pushing": 70}))
            yield Step(who, "broadcast")
        if sketch.percent(40):
            yield Step(who, "buffer-get", sketch.some(sketch.rows))
        if sketch.percent(15):
            yield from _read(sketch, who)


def _heartbeat(sketch: Sketch, who: int, flags: str) -> Script:
    if sketch.percent(70):
        yield Step(0, "tick", "", "millisecond")
    yield Step(who, "heartbeat", "", sketch.flags({}, flags, sketch.fault()))


def _end(sketch: Sketch, who: int, client: Client) -> Script:
    if client.commit and sketch.may("heartbeat", 8):
        yield from _heartbeat(sketch, who, "")
    gives_up, is_whole = sketch.may("rollback", 8), sketch.percent(45)
    if client.commit and not gives_up:
        yield from _let_overtake(sketch, who)
    for _ in range(len(sketch.rows) + _TRIES):
        plan = client.commit
        if plan and not plan.open:
            break
        is_decided = plan is not None and plan.state in ("deciding", "committed")
        may_commit = plan is not None and plan.state == "writing" and not plan.missing and not gives_up
        named = sorted(key for key in plan.open if len(key) == 1) if plan else []
        keys = "" if is_whole or not named else sketch.stream.choice(named)
        yield Step(who, "commit" if is_decided or may_commit else "rollback", keys, sketch.fault())
        if client.is_pipelined and sketch.percent(25):
            yield Step(who, "broadcast")


def reader(sketch: Sketch) -> Script:
    """Read a new snapshot, an earlier one, or at the highest timestamp."""
    who, (moment, of) = sketch.new_number(), sketch.moment() if sketch.percent(50) else ("", 0)
    yield Step(who, "begin", "", moment or sketch.flags({"highest": 35}), of)
    for _ in range(sketch.stream.between(1, 2)) if who in sketch.world.clients else ():
        yield from _read(sketch, who)


def historian(sketch: Sketch) -> Script:
    """Give a key many records, and read at one of them. TiKV's readers switch code paths at certain counts."""
    who, key = sketch.new_number(), sketch.stream.choice(sketch.rows)

    def versions(count: int) -> Step:
        return Step(0, "versions", key, sketch.one_of("", "", "lock-only", "rolled-back", "delete", "long"), count)

    sketch.add(versions(max(1, sketch.stream.choice(_RECORDS) - sketch.records_of(key))))
    if sketch.add(Step(who, "begin", "", sketch.flags({"at-latest": 70}))):
        sketch.add(versions(sketch.stream.choice((0, 1, 1, 2, 8, 9))))
        for _ in range(_TRIES):
            yield from _read(sketch, who)


def _read(sketch: Sketch, who: int) -> Script:
    client, keys = sketch.world.clients[who], sketch.rows
    if INDEX in sketch.world.written or sketch.percent(20):
        keys += INDEX
    call = "get" if "highest" in client.flags else sketch.one_of("get", "batch-get", "scan", "scan")
    level = sketch.one_of("read-committed", "check-ts") if sketch.percent(20) else ""
    if call == "scan":
        # A reverse scan misses the conflict behind many versions (docs/findings/reverse-scan-check.md).
        has_many = sum(earlier.of for earlier in sketch.steps if earlier.call == "versions") > len(ROWS)
        backwards = 0 if level == "check-ts" and has_many else 50
        flags, limit = (
            sketch.flags({"reverse": backwards, "key-only": 15}, level),
            sketch.stream.choice((0, 0, 0, 1, 2)),
        )
        step = Step(who, call, keys if sketch.percent(65) else sketch.some(keys), flags, limit)
    else:
        chosen = sketch.stream.choice(keys) if call == "get" else sketch.some(keys)
        step = Step(who, call, chosen, sketch.flags({"commit-ts": 25}, level))
    for _ in range(2):
        known = dict(client.met)
        yield step
        if all(known.get(place) is inquiry for place, inquiry in client.met.items()):
            return
        yield from settle(sketch, who)


def janitor(sketch: Sketch) -> Script:
    """Look for locks, and resolve them."""
    who = sketch.new_number()
    yield Step(who, "begin")
    yield Step(who, "scan-lock", sketch.rows + INDEX, "", sketch.stream.choice((0, 0, 1, 2)))
    yield from settle(sketch, who)


def settle(sketch: Sketch, who: int) -> Script:
    """Let a client ask for the status of the locks that it has newly met, and resolve them if it may."""
    client = sketch.world.clients[who]
    owners = {owner.start: number for number, owner in sketch.world.clients.items() if not owner.is_reader}
    new = [
        (key, inquiry) for (key, _), inquiry in client.met.items() if len(key) == 1 and inquiry not in sketch.settled
    ]
    sketch.settled.update(inquiry for _, inquiry in new)
    for key, inquiry in new:
        if (of := owners.get(inquiry.lock["lock_version"])) and sketch.percent(85):
            yield from _resolve(sketch, Step(who, "", key, "", of), inquiry)


def _resolve(sketch: Sketch, about: Step, inquiry: Inquiry) -> Script:
    def step(call: str, flags: str) -> Step:
        fault, has_fault = sketch.fault(), sketch.percent(40)
        return Step(about.txn, call, about.keys, sketch.flags({}, flags, fault if has_fault else ""), about.of)

    is_patient = sketch.percent(45)
    for _ in range(2 * _TRIES):
        if inquiry.outcome is not None or (inquiry.is_stale and inquiry.is_pessimistic):
            break
        if inquiry.unchecked:
            yield step("secondaries", "")
            continue
        yield step("status", sketch.flags({"expired": 0 if is_patient else 100, "probe": 15, "cleanup": 5}))
        if is_patient and not inquiry.unchecked and sketch.percent(75):
            break
        is_patient = sketch.percent(30)
    if sketch.percent(80):
        wide = "unlock-region" if inquiry.is_pessimistic else "whole-region"
        yield step("resolve", sketch.one_of("", "", wide, "" if inquiry.is_pessimistic else "primary"))


def raw_client(sketch: Sketch) -> Script:
    """Write and read raw keys."""
    for _ in range(sketch.stream.between(8, 25)):
        keys = sketch.some(ROWS) if sketch.percent(50) else sketch.stream.choice(ROWS)
        match call := sketch.stream.choice(("raw-put", "raw-put", "raw-get", "raw-delete", "raw-scan", "raw-swap")):
            case "raw-put":
                expiring = 0 if "expiring" in sketch.world.used else 5
                yield Step(0, call, keys, sketch.flags({"long": 20, "atomic": 40, "ttl": 35, "expiring": expiring}))
            case "raw-get":
                yield Step(0, call, keys, sketch.flags({"ttl": 40}))
            case "raw-delete":
                yield Step(0, call, keys, sketch.flags({"atomic": 40, "range": 25}))
            case "raw-scan":
                flags = sketch.flags({"key-only": 25}, sketch.one_of("", "reverse", "ranges", "checksum"))
                yield Step(0, call, keys, flags, sketch.stream.choice((0, 0, 1, 2)))
            case _:
                yield Step(0, call, keys[0], sketch.flags({"ttl": 30}, sketch.one_of("", "", "absent", "outdated")))
