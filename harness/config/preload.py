"""The value of ``--preload``."""

import re
from typing import Any, Final, NamedTuple

from quorumquake.harness.config.option_types import OptionType
from quorumquake.harness.core.sizes import parse_size

MOST_REGIONS: Final = 20_000
_MB: Final = 1 << 20
_MOST_MB: Final = 1 << 20
_REGIONS: Final = re.compile(r"(\d{1,9})[- ]regions?")


class Preload(NamedTuple):
    """What fills a new cluster: the bytes of one replica of all data, and the least number of regions. 0: not given."""

    size: int = 0
    regions: int = 0

    @staticmethod
    def of(text: str | None) -> Preload:
        """Read a text such as ``2G,2000-regions``. Raises ValueError."""
        given: dict[str, int] = {}
        for word in text.lower().split(",") if text else ():
            if size := parse_size(word):
                name, unit, most = "size", _MB, _MOST_MB
                number = round(size / _MB)
            elif regions := _REGIONS.fullmatch(word.strip()):
                name, unit, most = "regions", 1, MOST_REGIONS
                number = int(regions[1])
            else:
                raise ValueError(word)
            if name in given or not 1 <= number <= most:
                raise ValueError(word)
            given[name] = number * unit
        return Preload(**given)

    def text(self) -> str:
        """Return the value of the option that asks for this."""
        megabytes = self.size // _MB
        size = f"{megabytes}M" if megabytes % 1024 else f"{megabytes // 1024}G"
        return ",".join(
            word for word, number in ((size, self.size), (f"{self.regions}-regions", self.regions)) if number
        )


def _convert(value: Any) -> str:
    return Preload.of(value.strip()).text()


PRELOAD: Final = OptionType(
    "SIZE,N-regions",
    f"a size from 1M to 1T, a number of regions from 1 to {MOST_REGIONS}, or both, as in 2G,2000-regions",
    _convert,
)
