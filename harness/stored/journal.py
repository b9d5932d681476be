"""``undo`` in an entry of the journal of faults."""

from typing import Any, Final

import msgspec

from quorumquake.cluster.api import CLIENTS, SILENCE, Cut, Degradation
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.stored.formats import Content, Format, Step


def _replace_link_effects(undo: Content) -> None:
    """Earlier releases had two effects on single links. Raises msgspec.ValidationError if one is damaged."""
    undo["effects"] = list(map(_as_impaired, msgspec.convert(undo.get("effects", []), list[Any])))


def _as_impaired(effect: Any) -> Any:
    match effect:
        case {"type": "Late", "sources": sources, "node": node, "ms": ms}:
            cut = Cut.one_way(msgspec.convert(sources, list[str]), [msgspec.convert(node, str)])
            how = Degradation(delay_ns=msgspec.convert(ms, int) * MILLISECOND)
            fields = {"cut": cut, "how": how, "measures": False}
        case {"type": "Unreachable", "nodes": nodes}:
            fields = {"cut": Cut.between([CLIENTS], msgspec.convert(nodes, list[str])), "how": SILENCE}
        case _:
            return effect
    return {"type": "Impaired", **msgspec.to_builtins(fields)}


JOURNAL_ENTRY: Final = Format("an entry of the journal", Step(1, _replace_link_effects))
