"""Writes, draws and runs programs of single requests on the model of a store."""

import functools

from quorumquake.cluster.request_model.store import ModelStore
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.fuzz.requests.draw import draw_events, draw_program
from quorumquake.harness.fuzz.requests.play import answered_by, play
from quorumquake.harness.records.fuzz.request_steps import KEYS, SETTINGS
from quorumquake.harness.records.fuzz.steps import Program, Step, Trace


def program_of(text):
    """Parse steps such as ``1 begin async; 1 write ab long; 0 collect at-start 1``. A last number is ``of``."""
    steps = []
    for part in text.split(";"):
        who, call, *words = part.split()
        of = int(words.pop()) if words and words[-1].isdigit() else 0
        keys = words.pop(0) if words and set(words[0]) <= set(KEYS) else ""
        steps.append(Step(int(who), call, keys, " ".join(words), of))
    return Program(tuple(steps), requests=True)


@functools.cache
def drawn(seed):
    """Return a drawn program. Every third one has events of the store."""
    stream = Streams(seed)("program")
    settings = [flag for flag in SETTINGS if stream.chance(1, 3)]
    return draw_program(stream, (), settings, draw_events(stream, ()) if seed % 3 == 0 else []).program


def outcomes_on(store, program):
    return answered_by(store().answer, play(program))


def trace_on(store, program, against=None):
    return Trace(program, outcomes_on(store, program), against=outcomes_on(against, program) if against else ())


def sent_by(program, store=ModelStore):
    """Return the requests of a program with their answers, in order."""
    return [sent for outcome in outcomes_on(store, program) for sent in outcome.sent]
