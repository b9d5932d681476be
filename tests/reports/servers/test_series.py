"""``series.jsonl`` as the report reads it."""

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.series import SERIES, Sample, Server
from quorumquake.reports.servers.series import Series, read_series, series_notes
from quorumquake.reports.timeline import servers


def written(folder, seconds, sample_at):
    """Write a sample for each second; ``sample_at`` returns its fields."""
    SERIES.append(folder, (Sample(at * SECOND, (at + 1) * SECOND, **sample_at(at)) for at in range(seconds)))
    return folder


def test_thinning_keeps_a_gap_and_a_peak(tmp_path, monkeypatch):
    def sample_at(at):
        return {"servers": {} if at == 50 else {"kv1": Server(lag=900 if at == 20 else at % 2)}}

    monkeypatch.setattr(servers, "_LEVELS", 8)
    series = read_series(written(RunFolder(tmp_path), 100, sample_at))
    [(_, [(_, levels)])] = servers.describe_servers(series, 0, 100 * SECOND)["measures"]
    seconds = [(begin // SECOND, end // SECOND, value) for begin, end, value in levels]
    assert seconds == [(0, 25, 900), (25, 50, 1), (51, 76, 1), (76, 100, 1)]


def test_an_eviction_and_a_long_overload_get_notes(tmp_path):
    def sample_at(at):
        state = "Disconnected" if at == 40 else "Up"
        return {"servers": {"kv1": Server(state, evicted=at >= 30)}, "idle": 0.02 if 10 <= at < 25 else 0.5}

    folder = written(RunFolder(tmp_path), 60, sample_at)
    eviction, overload = (note.text for note in series_notes(read_series(folder)))
    assert "kv1 (from 30 s to 60 s)" in eviction
    assert "25% of the time, longest from 10 s to 25 s" in overload
    assert series_notes(read_series(folder, 20 * SECOND, 30 * SECOND)) == []


def test_damaged_lines_are_skipped(tmp_path):
    folder = RunFolder(tmp_path)
    assert read_series(folder) == Series()
    lines = ["[", '{"since":0,"time":5,"idle":7}', '{"since":9,"time":5,"idle":0}', '{"since":-1,"time":5,"idle":0}']
    lines += ['{"since":0,"time":5,"servers":{"a":{"cpu":1e999}}}', '{"since":5,"time":6,"idle":0.25}', '{"since"']
    SERIES.path(folder).write_text("\n".join(lines))
    assert read_series(folder) == Series(busy=[(5, 6, 0.75)])
