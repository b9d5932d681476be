"""Finds the other readings of a table in which a column without a meaning, or the result of an increment, counts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence

from quorumquake.harness.core.op import FAIL, OK
from quorumquake.harness.history.spreadsheet.choices import Doubt
from quorumquake.harness.history.spreadsheet.columns import Column
from quorumquake.harness.history.spreadsheet.order import Span
from quorumquake.harness.history.spreadsheet.values import Entry
from quorumquake.harness.history.spreadsheet.words import INCREMENTS, READS, is_outcome, plain


def of_columns(columns: Mapping[str, Column], unused: Sequence[Column], given: Mapping[str, str]) -> Iterator[Doubt]:
    """Yield the readings in which a column is the outcome or a part of the key, or the values are sums."""
    names = [plain(text) for text in columns["operation"].cells]
    part = "namespace" if "key" in columns else "key"
    for column in unused[:20]:
        texts = set(column.cells)
        changed = {text for text, name in zip(column.cells, names, strict=True) if name not in READS}
        has_outcomes = all(map(is_outcome, texts)) and ("200" in texts or not any(map(str.isdecimal, texts)))
        for role, fits, against in (
            ("outcome", has_outcomes, (True, False)),
            (part, changed == texts and 1 < len(texts) < len(names) and "" not in texts, (False,)),
        ):
            if fits and role not in columns and role not in given:
                say = f"say --columns {role}={column.label}, or {role}= if it is not"
                yield Doubt(f"the column {column.name!r} may be the {role}: {say}", {role: column.label}, against)
    if (value := columns.get("value")) and not {"amount", "output"} & {*columns, *given}:
        amounts = [text for text, name in zip(value.cells, names, strict=True) if name in INCREMENTS and text]
        if len(set(amounts)) == len(amounts) > 1:
            say = f"say --columns output= for amounts, or value=,output={value.label} for results"
            question = f"the column {value.name!r} may have the amounts or the results of increments: {say}"
            yield Doubt(question, {"value": "", "output": value.label}, (False,))


def of_sums(output: Column, entries: Sequence[Entry], spans: Sequence[Span], rows: Sequence[int]) -> Iterator[Doubt]:
    """Yield a doubt if increments returned sums that do not grow. No checker looks at these."""
    by_key: defaultdict[object, list[tuple[int, int]]] = defaultdict(list)
    for at, entry in enumerate(entries):
        key, amount = entry.asked if isinstance(entry.asked, list) and len(entry.asked) == 2 else ("", entry.asked)
        if entry.f == "add" and entry.type != FAIL and not (isinstance(amount, int) and amount > 0):
            return
        if entry.f == "add" and entry.type == OK and output.cells[at].isdecimal() and len(output.cells[at]) < 20:
            by_key[str(key)].append((int(output.cells[at]), at))
    for sums in by_key.values():
        before, began = -1, -float("inf")
        for total, at in sorted(sums):
            if total == before or spans[at].after <= began:
                question = f"the increment in row {rows[at]} returned {total}, which cannot be the sum"
                yield Doubt(f"{question}: if it is something else, say --columns sums=ignored", None, (True,))
                return
            before, began = total, max(began, spans[at].start)
