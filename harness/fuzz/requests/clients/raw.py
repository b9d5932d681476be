"""The calls of RawKV (client-go's ``rawkv/rawkv.go``). Raw keys lie apart from those of transactions."""

from typing import Final

from quorumquake.harness.fuzz.requests.clients.events import pause, resume
from quorumquake.harness.fuzz.requests.clients.world import NO_LIMIT, Play, World, require
from quorumquake.harness.records.fuzz.request_steps import flags_of, key_after
from quorumquake.harness.records.fuzz.requests import LONG, Message
from quorumquake.harness.records.fuzz.steps import Step

_LONG_TTL_S: Final = 100_000


def put(world: World, step: Step) -> Play[None]:
    """Write keys. With ``expiring``, they live for a second, and the step waits until they have expired."""
    require(step.keys)
    flags = flags_of(step)
    ttl = 1 if "expiring" in flags else _LONG_TTL_S if "ttl" in flags else 0
    pairs = [{"key": key, "value": _new_value(world, key, flags)} for key in step.keys]
    if len(pairs) == 1:
        yield from world.ask("RawPut", pairs[0] | {"ttl": ttl, "for_cas": "atomic" in flags})
    else:
        ttls = [ttl] * len(pairs) if ttl else []
        yield from world.ask("RawBatchPut", {"pairs": pairs, "ttls": ttls, "for_cas": "atomic" in flags})
    world.raw_values |= {pair["key"]: pair["value"] for pair in pairs}
    if "expiring" in flags:
        for lets_pd_pass in (False, True):  # PD is seconds behind a new stretch
            yield from pause(world, lets_pd_pass=lets_pd_pass)
            yield from resume(world)


def _new_value(world: World, key: str, flags: list[str]) -> str:
    return f"{key}{world.tso()}{LONG if 'long' in flags else ''}"


def get(world: World, step: Step) -> Play[None]:
    """Read keys, or the lifetime of one."""
    require(step.keys)
    if len(step.keys) > 1:
        yield from world.ask("RawBatchGet", {"keys": list(step.keys)})
    else:
        yield from world.ask("RawGetKeyTTL" if "ttl" in flags_of(step) else "RawGet", {"key": step.keys})


def delete(world: World, step: Step) -> Play[None]:
    """Delete keys, or their range."""
    require(step.keys)
    flags = flags_of(step)
    if "range" in flags:
        yield from world.ask("RawDeleteRange", _range(step.keys))
    elif len(step.keys) == 1:
        yield from world.ask("RawDelete", {"key": step.keys, "for_cas": "atomic" in flags})
    else:
        yield from world.ask("RawBatchDelete", {"keys": list(step.keys), "for_cas": "atomic" in flags})


def scan(world: World, step: Step) -> Play[None]:
    """Read or count a range, or a range for each key, up to the limit ``of``."""
    require(step.keys)
    flags, limit = flags_of(step), step.of or NO_LIMIT
    options = {"reverse": "reverse" in flags, "key_only": "key-only" in flags}
    if "checksum" in flags:
        yield from world.ask("RawChecksum", {"ranges": [_range(step.keys)]})
    elif "ranges" in flags:
        ranges = [_range(key) for key in step.keys]
        yield from world.ask("RawBatchScan", {"ranges": ranges, "each_limit": limit, "key_only": "key-only" in flags})
    else:
        yield from world.ask("RawScan", _range(step.keys, is_reverse="reverse" in flags) | options | {"limit": limit})


def swap(world: World, step: Step) -> Play[None]:
    """Compare and swap a key. The expected value is the last one written, an outdated one, or none."""
    require(len(step.keys) == 1)
    flags = flags_of(step)
    previous = "" if "absent" in flags else "outdated" if "outdated" in flags else world.raw_values.get(step.keys, "")
    request = {
        "key": step.keys,
        "value": _new_value(world, step.keys, flags),
        "previous_value": previous,
        "previous_not_exist": not previous,
        "ttl": _LONG_TTL_S if "ttl" in flags else 0,
    }
    if (yield from world.ask("RawCompareAndSwap", request)).get("succeed"):
        world.raw_values[step.keys] = request["value"]


def _range(keys: str, *, is_reverse: bool = False) -> Message:
    start, end = keys[0], key_after(keys[-1])
    return {"start_key": end, "end_key": start} if is_reverse else {"start_key": start, "end_key": end}
