"""What a program of single requests sends and gets back. The Go package ``single`` does the sending.

A request and its answer are plain dictionaries with the field names of TiKV's ``kvrpcpb``. They omit fields with
default values, and give enums by name. Nothing in them depends on when or where the program ran:

- **Keys** lack the prefix of their program. They lie between ``FIRST`` and ``END``.
- **Values** are short texts. One that ends with ``LONG`` is padded, so that TiKV stores it apart from its record.
- **Timestamps** are small. The thousands are the millisecond, and the rest is the logical part. ``HIGHEST`` stays.
- **A field that our kvproto lacks** has its number as its name, such as ``#12``. It has the keys and timestamps of the
  program, also in nested messages. Any other content is only ``True``.

A program runs in *stretches*, during which its timestamps are a few seconds ahead of PD's. So only its own requests
raise the store's ``max_ts``. Between two stretches, PD's time may pass the program's, and the store may have an event.

Besides the gRPC methods of TiKV, such as ``KvPrewrite``, there are these calls:

=================  =======================================  ==========================================================
call               request                                  effect
=================  =======================================  ==========================================================
``begin``                                                   begins the first stretch, at the timestamp 0
``pause``          ``clock``, ``pass``                      ends a stretch; with ``pass``, waits until PD is beyond it
``resume``                                                  begins the next stretch, at ``after_pause(clock)``
``set``            TiKV's settings by their dotted names    changes them in all stores
``queue``          that of ``KvPessimisticLock``            answers like that call, or ``waiting`` once it is queued
``wake``           ``start_version``                        returns the answer to the request that was ``waiting``
``subscribe``      ``id``, ``start_key``, ``end_key``,      opens a change feed; returns its ``events`` up to
                   ``checkpoint_ts``, ``filter_loop``,      ``INITIALIZED``. With ``from_region_start`` or
                   ``from_region_start``, ``to_region_end`` ``to_region_end``, the region's border replaces that key
``abandon-scan``   that of ``subscribe``                    ends feeds during their first scan, each beside another one
``drain``          ``id``, ``close``, and ``marker``,       returns the next ``events``: up to the row with that
                   ``resolved`` or ``ended``                start_ts, that resolved timestamp, or an error
``split``          ``key``                                  begins a region at that key
``merge``                                                   joins the program's two regions
``change-leader``                                           moves the leaders of the program's regions to one store
``restart``                                                 kills and starts the store that leads them
``compact``        ``bottommost``                           flushes the memtables, and compacts the program's keys
``safe-point``     ``safe_point``                           gives PD that safe point, and waits until the stores have it
=================  =======================================  ==========================================================

An event of the feed is a row of ``cdcpb``, ``{"resolved": ts}`` or ``{"error": kind}``. If a drain's event does not
come, the answer has ``stalled``. A resolved timestamp is rounded down to a small one.
"""

from typing import Any, Final, Literal, NamedTuple

import msgspec

Message = dict[str, Any]

FIRST: Final = "a"
END: Final = "z"
LONG: Final = "+"
UNKNOWN_FIELD: Final = "#"  # comes before the number of a field that our kvproto lacks
CHECK: Final = "CheckNotExists"  # the only mutation that leaves no record
UNANSWERED: Final = "no answer from TiKV in time"  # why the sender gives up a request, or the first scan of a feed
HIGHEST: Final = 2**64 - 1
MILLISECOND_TS: Final = 1000  # small timestamps in one millisecond
LONGEST_TTL_MS: Final = 150  # a pause takes more of the program's time, so that all locks expire in it
_SKIPPED_MS: Final = 10


def after_pause(clock: int) -> int:
    """Return the first timestamp of the stretch that follows a pause at ``clock``."""
    return (clock // MILLISECOND_TS + _SKIPPED_MS) * MILLISECOND_TS


class Ask(NamedTuple):
    """A call with its request. It goes to the leader of the region that has the key ``at``."""

    call: str
    request: Message
    at: str = FIRST


class Sent(msgspec.Struct, frozen=True, omit_defaults=True):
    """A request that has reached the store, and its answer.

    Attributes:
        clock: the newest timestamp that the program had taken.
        fate: ``lost`` if the client did not get the answer; ``late`` if it had given the request up before it arrived.
        told: what the client then told its user: the commit timestamp, or 0 for a definite failure.
    """

    call: str
    request: Message
    answer: Message
    at: str = FIRST
    clock: int = 0
    fate: Literal["", "lost", "late"] = ""
    told: int | None = None
