"""The history of a run with epochs is read only when a program needs it."""

import pytest

from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.history.history import History
from quorumquake.harness.run.stored import check_of
from tests.harness.epochs.runs import Run


@pytest.mark.long
def test_a_long_history_is_read_at_the_first_use_of_any_attribute(tmp_path):
    run = Run(tmp_path, "register", time_limit=2, rate=20, epoch_size=20)
    check = check_of(read_spec(run.folder))
    whole = History.load(run.folder.path, check.workload.encoder())
    lazy = history_of(check, run.folder)
    assert vars(whole).keys() <= set(History.__static_attributes__)
    assert not hasattr(lazy, "no_such_column")
    assert lazy.sha256() == whole.sha256()
    assert "n" not in vars(lazy)
    assert list(lazy.ops()) == list(whole.ops())
    assert (lazy.warnings, lazy.reading, lazy.rows.keys()) == (whole.warnings, whole.reading, whole.rows.keys())
