"""The interactive timeline as parts of a page: markup with the data, a style sheet, and one script."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec
from markupsafe import Markup

from quorumquake.cluster.leader_watch import LeaderChange
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.history.history import History
from quorumquake.reports.node_logs import NodeLogs

_FOLDER: Final = Path(__file__).parent


class Explorer(msgspec.Struct, frozen=True):
    """The parts that a page places. All are empty if the history has nothing to show.

    The element ``#explorer`` is hidden until the script has started. Then the script gives ``<html>`` the class
    ``exploring``, and the style hides elements of the class ``without-explorer``, except in print. A link to
    ``#op=N`` opens the operation with the index N (``OpView.index``).

    Attributes:
        markup: the timeline and its data.
        style: CSS, without the ``<style>`` tag.
        script: the ``<script>`` element, for the end of the body.
        script_hash: its source in the content security policy, with the quotes: ``'sha256-...'``.
    """

    markup: Markup = Markup()
    style: Markup = Markup()
    script: Markup = Markup()
    script_hash: str = ""


def build_explorer(
    history: History,
    results: Results,
    *,
    threads: int = 0,
    leaders: Sequence[LeaderChange] = (),
    logs: NodeLogs | None = None,
    trace_url: str = "",
) -> Explorer:
    """Return the timeline of a history.

    Args:
        history: of a run, or from any file that ``check`` takes.
        results: the verdicts on it.
        threads: the number of client threads of a run; 0 if it is not known.
        leaders: the changes of leaders, if they were recorded.
        logs: the logs of the nodes, if there are any.
        trace_url: the value of ``--trace-url``.
    """
    return Explorer()
