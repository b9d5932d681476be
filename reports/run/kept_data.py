"""Shows in the report what became of the servers' data, which ``harness.run.held_cluster`` keeps."""

from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.history.kept_data import describe_kept_data
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results


def kept_data_sections(_results: Results, folder: RunFolder) -> list[Section]:
    """Say how to start a cluster from the data of an invalid run, or why the run has none."""
    if not (text := describe_kept_data(folder)):
        return []
    gist = "kept in the run folder" if folder.data.is_dir() else "not kept"
    return [Section("data", "Data of the servers", gist, "<p>{{ text }}</p>", {"text": text}, "after anomalies")]
