"""The story of an anomaly of the log backup: the flushes of the stores, from their logs."""

from typing import Final

from quorumquake.checkers.incidents.gist import gist_sentence
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.servers.node_logs import NodeLogs
from quorumquake.reports.stalls.repeats import add_repeats, warning_repeats
from quorumquake.reports.story.events import lines_naming
from quorumquake.reports.story.model import Step, Story

_STALLED: Final = "stalled-checkpoint"
_OF_LOG_BACKUP: Final = ("log-backup-", _STALLED)  # the prefixes of the names of its anomalies
_BEFORE_NS: Final = 25 * SECOND  # two flushes
_LINES: Final = 40
_CENTRAL: Final = 8
_EVENTS: Final = frozendict({
    "backup stream trigger flush task": "began a flush of the log backup",
    "backup steam do flush fail": "failed to flush",  # spelled as in TiKV
    "log backup flush done": "finished a flush",
    "Notifying the flush result": "announced its checkpoints",
    "Welcome to TiKV": "started",
})


def tell_log_backup(story: Story, anomaly: Anomaly, _history: History, folder: RunFolder | None) -> bool:
    """Fill the story if the anomaly is one of the log backup, and return whether it is.

    It gets the last flushes of the store that the anomaly names, or else of all stores.
    """
    if not (folder and anomaly.name.startswith(_OF_LOG_BACKUP)):
        return False
    logs = NodeLogs.open(folder)
    store = anomaly.about.node
    since_ns = (anomaly.start_ns or 0) - _BEFORE_NS
    lines = lines_naming(logs, _EVENTS, anomaly.end_ns or 0)
    story.sentence = gist_sentence(anomaly)
    story.logs = [line for line in lines if line.time >= since_ns and (not store or line.node == store)][-_LINES:]
    story.steps = [
        Step(line.time, line.node, words, is_central=line in story.logs[-_CENTRAL:])
        for line in story.logs
        for message, words in _EVENTS.items()
        if message in line.text
    ]
    if anomaly.name == _STALLED:
        add_repeats(story, warning_repeats(logs, anomaly, about="backup|flush|checkpoint"))
    return True
