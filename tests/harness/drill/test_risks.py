"""How often the comparison of two drills errs and what it finds, with all columns and the default repeats."""

import random
from collections import Counter

import pytest
from msgspec.structs import replace

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.drill.compare import comparison_of
from quorumquake.harness.drill.row_pair import most_tests
from quorumquake.harness.drill.shifts import RISK, repeats_for_a_shift
from quorumquake.harness.records.drill.table import Down, Seconds, Service
from tests.harness.drill.cases import drill, repeat, row

# Of simulated drills with seeds 1 to 12: down, reads-down, failed, slow, whole-again.
MEASURED = {
    "store-dies": [
        (14.49, 13.99, 0.088, 1.46, 1.75),
        (14.99, 14.99, 0.089, 1.25, 1.75),
        (16.49, 16.29, 0.095, 1.32, 1.75),
        (15.99, 14.99, 0.089, 2.0, 1.0),
        (15.49, 14.99, 0.097, 1.97, 1.0),
        (15.24, 15.49, 0.087, 2.09, 1.25),
        (18.24, 17.49, 0.094, 2.04, 1.5),
        (12.99, 12.99, 0.075, 2.19, 1.75),
        (15.89, 16.29, 0.094, 1.3, 1.5),
        (18.99, 19.09, 0.089, 1.32, 1.5),
        (15.34, 15.19, 0.085, 1.2, 0.75),
        (12.29, 12.49, 0.078, 1.31, 1.75),
    ],
    "pd-dies": [
        (7.39, 7.44, 0.168, 2.82, 0.0),
        (5.89, 5.74, 0.118, 2.77, 0.0),
        (5.59, 5.64, 0.108, 2.73, 0.25),
        (6.34, 6.39, 0.140, 2.76, 0.25),
        (5.29, 5.39, 0.098, 2.77, 0.0),
        (5.19, 5.14, 0.097, 2.91, 0.25),
        (5.34, 5.29, 0.106, 2.76, 0.25),
        (7.14, 7.04, 0.160, 2.84, 0.25),
        (6.44, 6.49, 0.140, 2.8, 0.0),
        (6.74, 6.59, 0.148, 2.7, 0.25),
        (5.44, 5.44, 0.101, 2.88, 0.0),
        (6.64, 6.64, 0.138, 2.89, 0.25),
    ],
}
REPEATS = repeats_for_a_shift(most_tests(list(MEASURED), ()))


def drawn_row(draw, failure, factor):
    """Draw a measured row, and blur it so that no two are equal. ``factor`` lengthens only its outage of writes."""
    down, reads, failed, slow, whole = (value * draw.uniform(0.9, 1.1) for value in draw.choice(MEASURED[failure]))
    return row(
        failure,
        down=(down * factor, down * factor + 0.55),
        reads_down=Down("failover", Seconds(reads, reads + 1.1)),
        service=Service(1000, round(1000 * failed), 0, 0.01, slow),
        whole_again=Seconds(whole, whole + 0.26),
    )


def hundred_comparisons(doubled=""):
    draw = random.Random(1)
    planned = drill(repeat(*map(row, MEASURED)))

    def side(longer):
        rows = ([drawn_row(draw, name, 2 if name == longer else 1) for name in MEASURED] for _ in range(REPEATS))
        return replace(planned, repeats=[repeat(*own) for own in rows])

    return [comparison_of(side(""), side(doubled), ("a", "b")) for _ in range(100)]


@pytest.mark.long
def test_a_hundred_comparisons_of_equal_sides_keep_the_risk():
    comparisons = hundred_comparisons()
    wrong = [any(failure.judgement in ("worse", "better") for failure in each.rows) for each in comparisons]
    assert sum(wrong) <= 100 * RISK


@pytest.mark.long
def test_a_doubled_outage_is_found_and_never_passes():
    codes = Counter(comparison.code for comparison in hundred_comparisons("store-dies"))
    assert codes[ExitCode.ANOMALY] >= 90
    assert codes[ExitCode.VALID] == 0
