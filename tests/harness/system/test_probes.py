"""The plans of a suite share their probes of the machine, and no run does."""

import itertools

from quorumquake.harness.system.probes import probed, shared_probes


def test_an_answer_is_kept_only_for_its_question_and_only_within_the_block():
    probe = itertools.count().__next__
    with shared_probes():
        assert [probed(question, probe) for question in "aba"] == [0, 1, 0]
    assert [probed(question, probe) for question in "aa"] == [2, 3]
