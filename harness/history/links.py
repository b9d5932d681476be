"""The directed links of a fault of the network, as a history records them and in words."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

CLIENTS: Final = "clients"  # as one end of a link: all clients of the workload
# The measurement of a fault with two sides or a direction that lists its links, each as ``source>destination``.
LINKS: Final = "directed_links"


def links_in(measured: Mapping[str, Any]) -> list[tuple[str, str]]:
    """Return the links that the measurements of a fault list; empty if they list none."""
    listed = measured.get(LINKS)
    parts = [str(link).partition(">") for link in listed] if isinstance(listed, list) else []
    return [(source, target) for source, _, target in parts if target]


def link_words(links: Iterable[tuple[str, str]]) -> str:
    """Write links compactly: ``kv1 <-> pd1, pd2; kv2 -> kv3``.

    Each group has the links from all nodes at the left to all other nodes at the right, and with ``<->`` also back.
    """
    left = dict.fromkeys(links)
    groups = []
    while left:
        first, second = next(iter(left))
        mutual = (second, first) in left
        usable = [(a, b) for a, b in left if ((b, a) in left) == mutual]
        targets = [b for a, b in usable if a == first]
        sources = [a for a in dict.fromkeys(a for a, _ in usable) if all(a == b or (a, b) in usable for b in targets)]
        if len(targets) > 1 and set(sources) == {first, *targets}:  # all of them with each other
            targets = sources
        else:
            sources = [source for source in sources if source not in targets]
        covered = {(a, b) for a in sources for b in targets}
        left = dict.fromkeys(link for link in left if link not in covered and not (mutual and link[::-1] in covered))
        groups.append(f"{', '.join(sources)} {'<->' if mutual else '->'} {', '.join(targets)}")
    return "; ".join(groups)
