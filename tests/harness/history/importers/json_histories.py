"""Random histories as JSON lines, in the ways in which programs write them, and the same with one thing broken."""

import json
import random
from collections.abc import Callable, Iterator
from typing import Any

Entry = dict[str, Any]

NAMES = ("x", "ключ", "a]b", "1", "", "two words", "[")
TEXTS = ("timeout", 'it said "no"', "tab\there", "ß\u2028", "\\", "\x7f")
ODD = (
    *("01", "-0", "1.0", "1e3", "1E400", "99999999999999999999", "4611686018427387904", "-9223372036854775808", "NaN"),
    *("true", "null", '"x"', '"\\u0041"', '"\\ud83d"', "[]", "{}", "[1]", "[[1,2],3]", "nemesis", '"nemesis"'),
    *("", " ", "\t", ",", "]", "}", "\r", "\n", "\\", '"', "\x00"),
    *('"f":"read",', '"index":0,', '"value":null,', '"more":1,', '"time":1,'),
    *("ok", "invoke", "info", "r", "w", "append", "cas", "stale-read"),
)


class Store:
    """Keys and their values, which are lists for ``append``. Some reads are wrong."""

    def __init__(self, rng: random.Random, write: str) -> None:
        self.rng, self.write = rng, write
        self.named = rng.random() < 0.3
        self.state: dict[Any, list[Any]] = {}
        self.fresh = 0

    def key(self) -> Any:
        return self.rng.choice(NAMES) if self.named and self.rng.random() < 0.7 else self.rng.randrange(-1, 5)

    def value(self) -> Any:
        self.fresh += 1
        return f"v{self.fresh}" if self.named and self.rng.random() < 0.5 else self.fresh

    def ask(self) -> list[Any]:
        operations = [(self.rng.random() < 0.5, self.key()) for _ in range(self.rng.randrange(5))]
        return [["r", key, None] if reads else [self.write, key, self.value()] for reads, key in operations]

    def apply(self, asked: list[Any]) -> list[Any]:
        done = []
        for f, key, value in asked:
            state = self.state.setdefault(key, [])
            if f != "r":
                state.append(value)
                done.append([f, key, value])
                continue
            seen = list(state)
            if self.rng.random() < 0.05:
                self.rng.shuffle(seen)
            if self.rng.random() < 0.1:
                seen = seen[: self.rng.randrange(len(seen) + 1)]
            if self.write == "append":
                done.append([f, key, seen or self.rng.choice(([], None))])
            else:
                done.append([f, key, seen[-1] if seen else None])
        return done


def transactions(rng: random.Random, write: str) -> tuple[Callable[[], tuple[str, Any]], Callable[[str, Any], Any]]:
    store = Store(rng, write)
    return lambda: ("txn", store.ask()), lambda _, value: store.apply(value)


def registers(rng: random.Random) -> tuple[Callable[[], tuple[str, Any]], Callable[[str, Any], Any]]:
    store = Store(rng, "w")
    keyed = rng.random() < 0.7
    state: dict[Any, Any] = {}

    def ask() -> tuple[str, Any]:
        f, key = rng.choice(("read", "write", "cas")), store.key()
        value = {"read": None, "write": store.value(), "cas": [state.get(key if keyed else 0), store.value()]}[f]
        return f, [key, value] if keyed else value

    def apply(f: str, value: Any) -> Any:
        key, given = value if keyed else (0, value)
        if f == "read":
            return [key, state.get(key)] if keyed else state.get(key)
        state[key] = given[1] if f == "cas" else given
        return value

    return ask, apply


KINDS = {
    "list-append": lambda rng: transactions(rng, "append"),
    "rw-register": lambda rng: transactions(rng, "w"),
    "register": registers,
}


def entries(rng: random.Random, kind: str, count: int) -> Iterator[Entry]:
    """Entries of a history that is well-formed, and valid more often than not."""
    ask, apply = KINDS[kind](rng)
    running: dict[int, tuple[str, Any]] = {}
    threads = list(range(4))
    time, fault = 0, 0
    with_faults = rng.random() < 0.5
    for index in range(count):
        time += rng.choice((0, 1, 1000, 10**9))
        entry: Entry = {"index": index, "time": time}
        if with_faults and rng.random() < 0.1:
            fault += 1
            detail = {"id": fault, "nodes": ["n1", None, True, -1.5], "why": rng.choice(TEXTS)}
            yield entry | {"process": "nemesis", "type": "info", "f": "kill", "value": rng.choice((None, detail))}
            continue
        thread = rng.randrange(len(threads))
        process = threads[thread]
        if process not in running:
            running[process] = ask()
            f, value = running[process]
            yield entry | {"process": process, "type": "invoke", "f": f, "value": value}
            continue
        f, asked = running.pop(process)
        outcome = rng.choice(("ok", "ok", "ok", "ok", "fail", "info"))
        entry |= {"process": process, "type": outcome, "f": f}
        if outcome == "ok":
            yield entry | {"value": apply(f, asked)}
            continue
        if outcome == "info":
            threads[thread] += len(threads)
        value = rng.choice((None, asked, apply(f, asked) if outcome == "info" else asked))
        error = rng.choice((None, rng.choice(TEXTS), [rng.choice(TEXTS), {"code": 5}]))
        yield entry | {"value": value, "error": error} | rng.choice(({}, {"node": "n1"}, {"ext": {"commit_ts": 7}}))


def lines(rng: random.Random, kind: str, count: int) -> list[str]:
    """Write the entries as one of many programs would."""
    separators = rng.choice(((",", ":"), (",", ":"), (", ", ": ")))
    shuffled, omitted = rng.random() < 0.3, rng.random() < 0.3
    found = []
    for entry in entries(rng, kind, count):
        items = list(entry.items())
        if shuffled:
            rng.shuffle(items)
        if omitted:
            items = [(name, value) for name, value in items if value is not None]
        found.append(json.dumps(dict(items), ensure_ascii=False, separators=separators) + "\n")
    if rng.random() < 0.2:
        found[-1] = found[-1].rstrip("\n")
    return found


def broken(rng: random.Random, text: list[str]) -> bytes:
    """Break one thing, which may well leave a history."""
    text = list(text)
    at = rng.randrange(len(text))
    line = text[at]
    first = rng.randrange(len(line))
    last = min(first + rng.randrange(4), len(line))
    way = rng.randrange(8)
    if way == 0:
        text.insert(rng.randrange(len(text)), line)
    elif way == 1:
        del text[at]
    elif way == 2:
        del text[at + 1 :]
        text[at] = line[:first]
    elif way == 3:  # a token instead of another
        edges = [place for place, letter in enumerate(line) if letter in ',:[]{}"']
        first = rng.choice(edges) + 1
        last = next((place for place in edges if place >= first), len(line))
        text[at] = line[:first] + rng.choice(ODD) + line[last:]
    elif way == 4:
        place = rng.randrange(len(line.encode()))
        raw = line.encode()
        return b"".join(
            raw[:place] + bytes([rng.randrange(256)]) + raw[place + 1 :] if number == at else one.encode()
            for number, one in enumerate(text)
        )
    else:
        text[at] = line[:first] + rng.choice((rng.choice(ODD), "")) + line[last:]
    return "".join(text).encode()
