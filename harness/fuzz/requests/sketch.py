"""A program while it is drawn. Each step is played at once against a model of a store, whose answers guide the next."""

from collections.abc import Collection, Hashable, Iterator, Mapping

from quorumquake.cluster.request_model.store import ModelStore
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.fuzz.requests.clients.world import Inquiry, World
from quorumquake.harness.fuzz.requests.play import answered_by, open_world, take
from quorumquake.harness.fuzz.requests.situations import cost_of, keys_met, marks_commit, situations_of
from quorumquake.harness.records.fuzz.request_steps import FAULTS, MOMENTS, ROWS
from quorumquake.harness.records.fuzz.requests import Ask, Message
from quorumquake.harness.records.fuzz.steps import Step

# The steps of one client. A script reads the client's state before each step; None lets the other clients go on.
Script = Iterator[Step | None]


class Sketch:
    """The steps so far, and the means to draw more.

    Attributes:
        rows: the keys on which the program's clients meet.
        requests: how many requests the steps have sent. ``cost`` weighs them by the work of a store.
        situations: what these requests have met in the model.
        has_marked_commit: whether, since the last ``wait``, a rollback has ended a lock that the feed followed, and
            has only marked a commit. The feed must notice that, or its resolved timestamp stalls.
        settled: the inquiries that a script has handled already.
    """

    def __init__(self, stream: Stream, without: Collection[str], settings: Collection[str]) -> None:
        self.stream = stream
        self.without = frozenset(without)
        self.rows = ROWS[: stream.choice((1, 1, 2, 2, 2, 3, 4)) + ("shared-lock" not in without)]
        self.steps: list[Step] = []
        self.world = World(frozenset(settings))
        self.requests = self.cost = 0
        self.situations: set[Hashable] = set()
        self.has_marked_commit = False
        self.settled: set[Inquiry] = set()
        self._faults = stream.choice((0, 8, 20, 35))
        self._numbers = 0
        self._store = ModelStore()
        answered_by(self._store.answer, open_world(self.world))
        if settings:
            self.add(Step(0, "set", "", " ".join(sorted(settings))))

    def add(self, step: Step) -> bool:
        """Append a step if the program may have it, and its client may take it. Return whether it is appended."""
        self.world.sent = []
        if not self.without.isdisjoint(step.kinds) or not answered_by(self._answer, take(self.world, step)):
            return False
        self.steps.append(step)
        self.requests += len(self.world.sent)
        if step.call == "wait":
            self.has_marked_commit = False
        return True

    def _answer(self, ask: Ask) -> Message:
        store = self._store
        rows = {key: store.row(key) for key in keys_met(ask, store.rows)}
        answer = store.answer(ask)
        states = [(before, store.row(key)) for key, before in rows.items()]
        self.situations.update(situations_of(ask, answer, states, has_feed=bool(self.world.subscriptions)))
        self.has_marked_commit |= bool(self.world.subscriptions) and any(marks_commit(*state) for state in states)
        self.cost += cost_of(ask, has_written=any(before is not after for before, after in states))
        return answer

    def records_of(self, key: str) -> int:
        """Return how many commit and rollback records a key has in the model."""
        return len(self._store.row(key).writes)

    def new_number(self) -> int:
        """Return the number of a new client or subscription."""
        self._numbers += 1
        return self._numbers

    def percent(self, chance: int) -> bool:
        """Return True with a probability of ``chance`` percent."""
        return self.stream.chance(chance, 100)

    def may(self, kind: str, chance: int) -> bool:
        """Return True with a probability of ``chance`` percent; never if the program omits this kind of step."""
        return kind not in self.without and self.percent(chance)

    def flags(self, chances: Mapping[str, int], *fixed: str) -> str:
        """Return the flags of a step: each one by its own chance in percent, and the ``fixed`` ones."""
        drawn = [flag for flag, chance in chances.items() if self.may(flag, chance)]
        return " ".join(filter(None, (*drawn, *fixed)))

    def one_of(self, *flags: str) -> str:
        """Return one of the flags that the program may have; an empty text stands for none."""
        return self.stream.choice([flag for flag in flags if flag not in self.without] or [""])

    def fault(self, times: int = 1) -> str:
        """Draw the flag of a fault for a request; usually an empty text. ``times`` multiplies the chance of a fault."""
        return self.one_of(*FAULTS) if self.percent(min(self._faults * times, 60)) else ""

    def some(self, keys: Collection[str]) -> str:
        """Return at least one of these keys, in order."""
        return "".join(sorted(self.stream.sample(sorted(keys), self.stream.between(1, len(keys)))))

    def moment(self) -> tuple[str, int]:
        """Draw one timestamp of a transaction, mostly of a recent one. Return its flag and the client's number."""
        numbers = [number for number, client in self.world.clients.items() if not client.is_reader]
        if not numbers:
            return "", 0
        number = self.stream.choice(numbers[-3:] if self.percent(60) else numbers)
        plan = self.world.clients[number].commit
        return self.one_of(*MOMENTS) if plan and plan.ts else "at-start", number
