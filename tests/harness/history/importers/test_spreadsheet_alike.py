"""The reader decides once for rows that are alike, with the same result as row by row."""

import random

import numpy as np
import pytest

from quorumquake.harness.history.importers.spreadsheet import (
    alike,
    events,
    groups,
    literals,
    moments,
    outcomes,
    rows,
    values,
)
from tests.harness.history.importers.tables import draw_table, readings
from tests.support import properties


def each_alone(keys):
    return np.arange(len(list(keys)))


@pytest.mark.long
def test_rows_together_give_the_same_as_one_by_one(monkeypatch):
    tables = [draw_table(random.Random(seed)) for seed in range(100 * properties.SEEDS)]
    together = [readings(*table, others=False) for table in tables]
    assert 0.3 < np.mean([len(found) > 1 for found in together]) < 0.8  # the others are refused
    for module in (alike, events, groups, rows):
        monkeypatch.setattr(module, "AT_ONCE", 2)
    for module in (alike, literals):
        monkeypatch.setattr(module, "first_of_shape", each_alone)
    for module in (outcomes, values):
        monkeypatch.setattr(module, "first_alike", each_alone)
    monkeypatch.setattr(values, "packed", list)
    monkeypatch.setattr(rows, "_PIECE", 10)
    monkeypatch.setattr(rows.Rows, "is_clean", False)
    monkeypatch.setattr(moments, "_MOST", 0)
    assert together == [readings(*table, others=False) for table in tables]


def test_shapes_differ_in_more_than_digits():
    texts = ["12.5", "98.0", "02.5", "1.25", "-0.5", "-1.5", "1\n2", "3\n4", "07.7", ""]
    assert alike.first_of_shape(texts).tolist() == [0, 0, 2, 3, 4, 5, 6, 6, 2, 9]


def test_the_first_wrong_row_is_named_whatever_its_operation():
    text = "operation,value,start,end\nwrite,1,1,2\ncas,1 2,3,4\ncas,7,5,6\nwrite,,7,8\n"
    assert "row 4, column 'value': '7' is not the expected" in str(readings(text.encode(), {}))


def test_a_question_names_the_first_spellings_whatever_their_operation():
    text = "operation,value,start,end\nread,1,1,2\nwrite,5.0,3,4\nread,5,5,6\nwrite,5,7,8\n"
    assert "'5.0' and '5' may be one value or two" in str(readings(text.encode(), {}))


def test_a_leap_second_may_begin_an_hour():
    times = ["2026-03-01 12:59:58", "2026-03-01 12:59:60", "2026-03-01 01:00:05"]
    text = "operation,value,start,end\n" + "".join(f"write,1,{time},{time}\n" for time in times)
    assert "12-hour clock" not in str(readings(text.encode(), {}))
    assert "12-hour clock" in str(readings(text.replace(":60", ":59").encode(), {}))
