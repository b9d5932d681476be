"""What a run records of a client library behind a driver, so that its check needs no driver."""

from __future__ import annotations

import msgspec


class LibraryFacts(msgspec.Struct, frozen=True):
    """The library of ``--client client-rust``, ``--driver`` or ``--client-source``.

    Attributes:
        name: the library's name, as its driver reports it.
        version: its version.
        commit: the commit of the user's checkout; empty without one.
        can: the driver's abilities, in the words of docs/reference/driver-protocol.md.
        has_relay: whether a relay watches what the library sends.
    """

    name: str
    version: str = ""
    commit: str = ""
    can: tuple[str, ...] = ()
    has_relay: bool = False

    @property
    def title(self) -> str:
        """Name, version and commit, for the user."""
        release = f"{self.name} {self.version}".strip()
        return f"{release} at {self.commit}" if self.commit else release


Library = str | LibraryFacts  # the name of one that the harness has itself (tikv-client or client-go), or another one
