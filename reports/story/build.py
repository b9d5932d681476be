"""Builds the story of a finding."""

from __future__ import annotations

from quorumquake.harness.core.verdict import Results
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.operations import views
from quorumquake.reports.story.model import Story, StoryTxn
from quorumquake.reports.wording import describe_anomaly, leading_anomaly


def build_story(folder: RunFolder | None, results: Results, history: History) -> Story | None:
    """Return the story of a run, or of a history without a folder; None if it has no anomaly."""
    del folder
    if not results.anomalies():
        return None
    anomaly = leading_anomaly(results)
    ops = views(history, anomaly.ops[:4]).values()
    cast = [StoryTxn(op.index, op.label, op.title, "", op.outcome, op.begin_ns, op.end_ns) for op in ops]
    return Story(results.anomalies().index(anomaly), *describe_anomaly(anomaly.name), cast)
