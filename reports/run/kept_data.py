"""Shows in the report what became of the servers' data, which ``harness.run.held_cluster`` keeps."""

from quorumquake.harness.history.kept_data import describe_kept_data
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Paragraph, Section, folded
from quorumquake.reports.statistics.overview import Overview


def kept_data_sections(_results: Results, folder: RunFolder, _seen: Overview) -> list[Section]:
    """Say how to start a cluster from the data of an invalid run, or why the run has none."""
    if not (text := describe_kept_data(folder)):
        return []
    gist = "kept in the run folder" if folder.data.is_dir() else "not kept"
    return [folded("data", "Data of the servers", gist, [Paragraph(text)])]
