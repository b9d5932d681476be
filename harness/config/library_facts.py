"""What a run records of a client library behind a driver, so that its check needs no driver."""

from typing import Final

import msgspec

from quorumquake.harness.core.errors import UsageError

ANYTHING: Final = "*"  # in ``can`` of a dry run, which asks no driver


class BeyondDriver(UsageError):
    """A run needs an ability that its driver lacks."""


class LibraryFacts(msgspec.Struct, frozen=True):
    """The library of ``--client client-rust``, ``--driver`` or ``--client-source``.

    Attributes:
        name: the library's name, as its driver reports it.
        version: its version.
        commit: the commit of the user's checkout; empty without one.
        can: the driver's abilities, in the words of docs/driver-protocol.md.
        has_relay: whether a tap watches what the library sends. Stored specs have this name.
        has_own_faults: whether the driver is our Go program, which disturbs its own requests and commits.
    """

    name: str
    version: str = ""
    commit: str = ""
    can: tuple[str, ...] = ()
    has_relay: bool = False
    has_own_faults: bool = False

    @property
    def allows_garbage_collection(self) -> bool:
        """Whether a tap stops the late requests of ended transactions, which it recognises by their start_ts."""
        return self.has_relay and "no-start-ts" not in self.can

    @property
    def title(self) -> str:
        """Name, version and commit, for the user."""
        release = f"{self.name} {self.version}".strip()
        return f"{release} at {self.commit}" if self.commit else release

    def lacks(self, ability: str) -> bool:
        """Return whether the driver lacks an ability, or a way to lock, commit or read. All can read from leaders."""
        return ability != "leader" and ability not in self.can and ANYTHING not in self.can


Library = str | LibraryFacts  # the name of one that the harness has itself (tikv-client or client-go), or another one
