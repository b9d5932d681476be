"""Draws the programs of a storm.

Grave bugs need several rare steps on one replica, which a random walk hardly finds. So a program begins as one of a few
plots about one follower, and then loses, gains and swaps random steps. Any sequence of steps is lawful.
"""

import re
from typing import Final

from quorumquake.harness.core.rng import Stream, by_weight
from quorumquake.harness.records.storm.steps import StormStep, parse_program

# VICTIM and OTHER are followers, and SPARE has no replica. SOURCE and TARGET are the parts beside BORDER.
_PLOTS: Final = by_weight({
    # The victim misses merges, and learns of them from the log, from a snapshot, or by its removal.
    "split b; split c; FAULT; MERGES; CHANGE": 8,
    "split b; split c; lead SOURCE OTHER; FAULT; MERGES; split BORDER; reconnect; MERGE": 4,
    "split BORDER; FAULT; write SOURCE; MERGE; truncate TARGET": 2,
    "split b; split c; FAULT; MERGES; move abc VICTIM SPARE; reconnect; move abc SPARE VICTIM": 3,
    # It misses splits, so that messages create its new replicas.
    "FAULT; split b; split c; CHANGE; CHANGE; reconnect; MERGES": 4,
    # It leaves and returns, and then gets the messages of its former life.
    "split BORDER; FAULT; remove PARTS VICTIM; CHANGE; reconnect; voter abc VICTIM; deliver; MERGE": 3,
    # A merge is rolled back. In the second plot, the victim leaves before it learns of that.
    "split BORDER; FAULT; ROLLBACK; CHANGE": 2,
    "split BORDER; lose SOURCE to VICTIM rollback-merge; ROLLBACK; wait; remove SOURCE VICTIM; wait; reconnect; "
    "voter SOURCE VICTIM": 1,
    # A replica is removed before it has data, while another one still knows its predecessor.
    "lose abc at OTHER; voter abc SPARE; remove abc VICTIM; hold abc from VICTIM; learner abc VICTIM; "
    "remove abc VICTIM; deliver; wait; reconnect; lose abc at 1; lose abc at SPARE; wait": 1,
    # A snapshot is late, while the log or the region moves on.
    "split BORDER; ACTION PARTS to SPARE LATE; learner abc SPARE; CHANGE; truncate SOURCE; deliver; CHANGE": 1,
    "lose abc to SPARE other; learner abc SPARE" + "; truncate a" * 6: 1,
    # The leader is deposed with entries that no other replica has.
    "split BORDER; ACTION SOURCE at 1; burst SOURCE; CHANGE; wait; truncate SOURCE; reconnect; MERGE": 1,
    "split b; split c; idle; FAULT; MERGES; CHANGE": 1,
})  # fmt: skip
# Only five replicas commit while two of them lag.
_PLOTS_OF_FIVE: Final = by_weight({
    # One follower gets a snapshot that is ahead of the victim's log, just before a merge.
    "split BORDER; lose SOURCE at OTHER; truncate SOURCE; write SOURCE; lose SOURCE to VICTIM append; write SOURCE; "
    "reconnect; lose SOURCE to VICTIM append; wait; MERGE": 5,
})  # fmt: skip
# Each use of these words is drawn again.
_WORDS: Final = frozendict({
    "FAULT": ("ACTION PARTS to VICTIM INCOMING", "ACTION PARTS at VICTIM", "ACTION PARTS from VICTIM"),
    "ACTION": ("lose", "hold"),
    "PARTS": ("abc", "abc", "SOURCE", "TARGET"),
    "INCOMING": ("", "append", "append snapshot", "append heartbeat", "commit-merge", "prepare-merge"),
    "LATE": ("snapshot", "other", "append"),
    "MERGE": ("merge SOURCE TARGET",),
    "MERGES": ("merge a b; merge b c", "merge c b; merge b a", "merge a b; merge c b", "merge b c; merge a b"),
    # The target changes while the entry that prepares the merge is on its way.
    "ROLLBACK": ("hold SOURCE from 1 prepare-merge; start-merge SOURCE TARGET; learner TARGET SPARE; deliver",),
    "CHANGE": (
        "split b", "split c", "MERGE", "merge TARGET SOURCE", "write PARTS", "lead PARTS OTHER", "lead PARTS VICTIM",
        "voter PARTS SPARE", "learner PARTS SPARE", "learner PARTS VICTIM", "remove PARTS VICTIM",
        "move PARTS VICTIM SPARE", "swap PARTS VICTIM SPARE", "move PARTS 1 SPARE",
    ),
    "ANY": ("CHANGE", "CHANGE", "CHANGE", "FAULT", "reconnect", "deliver"),
})  # fmt: skip
_PLACES: Final = (("a", "b", "b"), ("b", "a", "b"), ("b", "c", "c"), ("c", "b", "c"))
_VARIED_ONE_IN: Final = 16  # steps is dropped; as many get a random step before them, or swap with the next


def draw_program(stream: Stream, replicas: int, stores: int) -> list[StormStep]:
    """Draw a program for regions with at least three replicas, and a cluster with more stores than that."""
    victim, other = stream.sample(range(2, replicas + 1), 2)
    cast = {"VICTIM": str(victim), "OTHER": str(other), "SPARE": str(stream.between(replicas + 1, min(stores, 9)))}
    cast |= zip(("SOURCE", "TARGET", "BORDER"), stream.choice(_PLACES), strict=True)

    def expand(text: str) -> str:
        return re.sub(r"[A-Z]+", lambda word: cast.get(word[0]) or expand(stream.choice(_WORDS[word[0]])), text)

    plots = (*_PLOTS, *_PLOTS_OF_FIVE) if replicas >= 5 else _PLOTS
    first, *rest = stream.choice(plots).split(";")
    steps = [first]
    for step in rest:
        if stream.chance(1, _VARIED_ONE_IN):
            steps.append("ANY")
        if not stream.chance(1, _VARIED_ONE_IN):
            steps.append(step)
    program = parse_program(expand(";".join(steps)))
    for place in range(1, len(program)):
        if stream.chance(1, _VARIED_ONE_IN):
            program[place - 1 : place + 1] = program[place], program[place - 1]
    return program
