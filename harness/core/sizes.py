"""Reads sizes, in options and in the settings of servers.

This is our own code, because humanfriendly refuses ``1e9`` and ``.5G``, and takes ``3 bananas`` for three bytes.
"""

import re
from typing import Final

_SIZE: Final = re.compile(r"\+?((?:\d{1,30}(?:\.\d*)?|\.\d+)(?:E[-+]?\d\d?)?) *(?:([KMGTP])I?)?B?")


def parse_size(size: object) -> int | None:
    """Read a size as TiKV and PD do: ``G``, ``GB`` and ``GiB`` are all 2 to the 30th. None if it is no size."""
    found = _SIZE.fullmatch(str(size).strip().upper())
    return found and int(float(found[1]) * 1024 ** " KMGTP".index(found[2] or " "))
