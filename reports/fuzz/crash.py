"""The crash of a server while the programs of ``fuzz`` ran."""

from typing import NamedTuple

from quorumquake.checkers.fuzz.requests.judge import OF_OTHER
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.known import quoted_line
from quorumquake.harness.core.panics import panic_signature
from quorumquake.harness.history.server_exits import ServerExit


class Crash(NamedTuple):
    """A server's crash, as a sentence and as facts."""

    sentence: str
    facts: Facts

    @staticmethod
    def of(ended: ServerExit) -> Crash:
        """Return the crash with a sentence on the server's exit, followed by the cause from its log."""
        facts = Facts.of_crash(ended.node, " ".join(ended.evidence))
        return Crash(" ".join(filter(None, (f"{ended.describe()}.", facts.message))), facts)

    @property
    def is_of_base(self) -> bool:
        """Whether the server belongs to the build of ``--against``."""
        return self.facts.node.endswith(OF_OTHER)

    @property
    def signature(self) -> str:
        """The signature of the panic, by which crashes are grouped."""
        return panic_signature(self.facts.message)


def as_in_a_run(crash: str) -> str:
    """Return a sentence of ``fuzz`` on a crash in the words of a run, so that one entry of ``--known`` fits both."""
    return "(exit code 1): " + quoted_line(crash).replace(" [location=", " [backtrace=] [location=")
