"""Random histories in EDN as Jepsen and people write them, with odd entries, and the same with one thing broken."""

from __future__ import annotations

import json
import random
import re
from typing import Any

from tests.harness.history.importers import json_histories

# What the Go program skips by itself.
USUAL = (
    *('[:isolated {"n1" #{"n2" "n3"}, "n2" #{}}]', ":network-healed", '{:a/b {0 (1 -2), [1] nil}, "ß" true}', "1/3"),
    *('"two\nlines \\"and\\" \\\\ ; }"', "12N", "1.5E-3", "2.0M", '#inst "2020-01-01"', "#jepsen.nemesis.Grudge{:a 1}"),
    '#error {:cause "x", :via [{:type java.io.IOException, :at [a.b$c_d <init> "B.java" -2]}], :trace []}',
    '#object[java.lang.Object 0x5f3a "java.lang.Object@5f3a"]',
    *("[##Inf]", '"\\u00e9"', "-0x1F"),
)
# What it leaves to Python.
RARE = (
    *("##Inf", "null", "#a nil"),
    *("\\a", "\\]", '#"[a]"', "#_ 1 2", "+7", "1e100", "#:a{:b 1}", "[1 ; ]\n 2]", "#'a/b"),
    *("{[[[1]]] 2}", "[" * 70 + "]" * 70, '"\x00"', "/", "1" * 50, '"' + "long " * 1000 + '"'),
)
WRONG = (
    *("01", "1.2.3", "1/0", "0x", "00x1", "1e999", "12NN", "1a", "-1x", "{1}", "[1}", "#a", "[#a]", '"\\x"', "@a", ":"),
    *("[1 2 03]", "[1 2a]", "[1 " + "1" * 4400 + "]"),
    *(
        "{{{{{{1 2} 3} 4} 5} 6} 7}",
        "[" * 600 + "]" * 600,
        "#" + "a" * 1100 + " 1",
        '"\\ud83d"',
        "a\\b",
        "a^b",
        "##Inf]",
        '"\\u00e"',
        '"\\/"',
    ),
)
FIELDS = ("op-index", "exception", "final?", "client", "start", "t", "latency", "result", "status", "tx", "k", "a b")
INSERTED = (
    *("-1", "-2", "-0", "1.0", "2.5", "5N", "nil", "nilly", "null", "true", "x", '"3"', ":ok", ":okay", ":OK", '"ok"'),
    *(":nemesis", ":checker", ":read", ":txn", ":r", ":w", ":append", "[]", "()", "{}", "#{1}", "[1 2]", "", " ", "\f"),
    *("]", ")", "}", "{", "\n", ";", "#_", '"', "4611686018427387904", ":key 1 ", ":index 0 ", ":value nil ", ":f :x "),
    *(
        ":ext {:a 1} ",
        '"ext" {:a 1} ',
        ":ext 5 ",
        ":node 5 ",
        ":process nil ",
        ":time nil ",
        ":time 1.5 ",
        ":type :ok ",
    ),
)


class Writer:
    """Writes entries in one style. ``oddity`` is the probability of a form that only Python reads."""

    def __init__(self, rng: random.Random, oddity: float) -> None:
        self.rng, self.oddity = rng, oddity
        self.comma = rng.choice((", ", ", ", " ", ",", ",\n  "))
        self.gap = rng.choice((" ", " ", " ", ", ", "  "))
        self.tag = rng.choice(("", "", "#jepsen.history.Op"))
        self.lists = rng.choice((0, 0, 0.3, 1))  # the share of those in parentheses
        self.is_shuffled = rng.random() < 0.4
        self.omitted = [name for name in ("index", "time") if rng.random() < 0.25]
        self.step = rng.choice((1, 1, 1, 2))
        self.fields = rng.sample(FIELDS if oddity else FIELDS[:3], rng.choice((0, 0, 1, 2)))

    def is_odd(self) -> bool:
        return self.rng.random() < self.oddity

    def text(self, value: Any) -> str:
        rng = self.rng
        if isinstance(value, list):
            inner = self.gap.join(map(self.text, value)) + " " * self.is_odd()
            return f"({inner})" if rng.random() < self.lists else f"[{inner}]"
        if isinstance(value, str) and re.fullmatch(r"[^\W\d][\w?-]*", value):
            return rng.choice((value, f'"{value}"')) if self.is_odd() else f":{value}"
        if type(value) is int and self.is_odd():
            return f"{value}N"
        return "nil" if value is None else json.dumps(value, ensure_ascii=False)

    def anything(self) -> str:
        return self.rng.choice(RARE if self.rng.random() < 5 * self.oddity else USUAL)

    def entry(self, entry: json_histories.Entry) -> str:
        rng = self.rng
        entry = {**entry, "index": entry["index"] * self.step}
        is_nemesis = entry["process"] == "nemesis"
        names = [name for name in ("index", "time", "type", "process", "f", "node") if name in entry]
        texts = {name: self.text(entry[name]) for name in names if name not in self.omitted}
        if is_nemesis:
            texts |= {"value": self.anything(), "type": rng.choice((":info", ":invoke")), "jitter": "5"}
            texts["process"] = ":checker" if self.is_odd() else texts["process"]
        elif entry["value"] is not None or rng.random() < 0.5:
            texts["value"] = self.text(entry["value"])
        if entry["f"] == "txn" and rng.random() < 0.05:
            del texts["f"]
        if entry.get("error"):
            texts["error"] = self.anything()
        for name in self.fields:
            if rng.random() < 0.5 and (self.oddity or "time" in texts):
                texts[name] = rng.choice(("nil", "1", str(entry["time"]), ":failed", self.anything()))
        if entry["index"] == 0:  # the format is known by its first keyword
            texts.pop("a b", None)
        pairs = [f"{self.text(name) if entry['index'] else ':' + name} {text}" for name, text in texts.items()]
        if self.is_shuffled:
            rng.shuffle(pairs)
        lead = rng.choice(("; a comment {\n", "#_{:a 1} ", "#other ")) if self.is_odd() else ""
        return f"{lead}{self.tag}{{{self.comma.join(pairs)}}}"


def lines(rng: random.Random, kind: str, count: int, oddity: float = 0) -> list[str]:
    """Return the text of each entry, with what stands around all of them."""
    writer, end = Writer(rng, oddity), rng.choice(("\n", "\n", "\r\n", "\n ", ",\n", ""))
    found = [writer.entry(entry) + end for entry in json_histories.entries(rng, kind, count)]
    before, behind = rng.choice(
        (("", ""), ("", ""), ("[", "]\n"), ("; (\n(", ")"), ("[", ""), ("\ufeff", "; end"), ("", "\n{:index 9"))
    )
    found[0] = before + found[0]
    found[-1] += behind
    return found


def broken(rng: random.Random, text: list[str]) -> bytes:
    """Break one thing, which may well leave a history."""
    way, at = rng.randrange(5), rng.randrange(len(text))
    if way == 0:
        return json_histories.broken(rng, text)
    line = text[at]
    token = rng.choice(list(re.finditer(r"[^\s,()\[\]{}]+", line)))
    if way == 1:
        line = line.replace("{", f"{{:{rng.choice(('error', 'node', 'more'))} {rng.choice(WRONG)} ", 1)
    elif way == 2:
        line = line[: token.start()] + rng.choice(INSERTED) + line[rng.choice(token.span()) :]
    elif way == 3:
        line = line[: token.end()] + rng.choice(INSERTED) + line[token.end() :]
    else:
        line = f" {rng.choice(INSERTED[-12:])}}}".join(line.rsplit("}", 1))
    return "".join([*text[:at], line, *text[at + 1 :]]).encode()
