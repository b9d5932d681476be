"""What the server of the live page knows about its command: the runs in progress, the earlier ones, and the end."""

import hmac
import os
import secrets
import threading
from concurrent.futures import Future
from pathlib import Path
from typing import Final, Literal

import psutil
from msgspec.structs import replace

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import abridged, printable
from quorumquake.harness.history.run_folder import REPORT, RunFolder, read_if_sound
from quorumquake.harness.live.snapshots import read_snapshot
from quorumquake.harness.records.live import PROGRESS, EndedRun, Progress, Snapshot, View
from quorumquake.harness.run.announcement import BROKEN_LIMITS, SUFFIX, Announcement
from quorumquake.harness.system import machine_clock
from quorumquake.reports.campaigns.trial import verdict_of
from quorumquake.reports.index.page import find_runs
from quorumquake.reports.index.rows import run_row

MOST_EARLIER: Final = 30
_MOST_LIMITS: Final = 3
_PATH: Final = 4096  # characters
_VERDICTS: Final[frozendict[str, Literal["valid", "invalid"]]] = frozendict({"valid": "valid", "anomaly": "invalid"})


class Board:
    """Makes the view for each poll. Any thread may call it.

    Args:
        announcements: the folder of ``harness.run.announcement``.
        out: the folder with the earlier runs. It is searched once, after the first poll.
        idle_step: what the command does while no run is in progress.

    Attributes:
        end: gets the exit code of the command, and a sentence on it.
    """

    def __init__(self, announcements: Path, out: Path, idle_step: str) -> None:
        self.end = Future[tuple[ExitCode, str]]()
        self.end.set_running_or_notify_cancel()  # a request that gives up waiting must not cancel it
        self._announcements = announcements
        self._out = out.absolute()
        self._idle_step = idle_step
        self._secret = secrets.token_bytes(32)
        self._lock = threading.Lock()
        self._search = threading.Thread(target=self._find_earlier, daemon=True)
        self._found: list[Path] = []
        self._ended: list[Path] = []  # of this command
        self._had_snapshot: set[Path] = set()
        self._rows: dict[Path, EndedRun] = {}
        self._reports: dict[str, Path] = {}

    def view(self) -> View:
        """Return the state of the command, without ``takes_orders``."""
        with self._lock:
            if self._search.ident is None:
                self._search.start()
            has_ended = self.end.done()  # first, so that the end never comes without the last run
            runs = self._runs()
            earlier = self._earlier(runs)
            if has_ended:
                return self._last_view(earlier)
            now = machine_clock.time()
            running = {folder: snapshot for folder in runs if (snapshot := read_snapshot(folder))}
            self._had_snapshot.update(running)
            folder, first = next(iter(runs.items()), (None, None))
            progress = read_if_sound(self._announcements / PROGRESS, Progress)
            view = View(served_at=now, phase="running", running=[*running.values()], progress=progress, earlier=earlier)
            if running:
                return view
            is_late = (first.is_checking or folder in self._had_snapshot) if first else bool(self._ended)
            step = first.step if first else self._idle_step
            phase = "checking" if is_late else "starting"
            return replace(view, phase=phase, step=step, last=read_snapshot(self._announcements))

    def snapshots(self) -> list[Snapshot]:
        """Return the latest snapshot of each run in progress."""
        with self._lock:
            return [snapshot for folder in self._runs() if (snapshot := read_snapshot(folder))]

    def report(self, key: str) -> Path | None:
        """Return the report that a view has listed under this key; None if there is none."""
        report = self._reports.get(key)
        return report if report and _is_plain_file(report) else None

    def _runs(self) -> dict[Path, Announcement]:
        """Return the runs in progress by their folders, the oldest first, and note those that have ended."""
        runs: dict[Path, Announcement] = {}
        for file in self._announcements.glob(f"*{SUFFIX}"):
            if not (run := read_if_sound(file, Announcement)):
                continue
            folder = Path(os.fsdecode(run.folder))
            if run.has_ended or not psutil.pid_exists(run.pid):
                file.unlink(missing_ok=True)
                self._ended.append(folder)
                self._rows.pop(folder, None)
            else:
                runs[folder] = run
        return dict(sorted(runs.items(), key=lambda item: item[0].name))

    def _find_earlier(self) -> None:
        self._found = _newest({run.path for run in find_runs(self._out)})

    def _earlier(self, in_progress: dict[Path, Announcement]) -> list[EndedRun]:
        folders = _newest({*self._found, *self._ended} - in_progress.keys())
        self._rows = {folder: self._rows.get(folder) or self._row(folder) for folder in folders}
        return [*self._rows.values()]

    def _row(self, path: Path) -> EndedRun:
        folder = RunFolder(path)
        row = run_row(folder)
        key = hmac.new(self._secret, os.fsencode(path), "sha256").hexdigest()[:32]
        self._reports[key] = folder.report
        return EndedRun(
            name=row.label or row.workload or printable(path.name),
            folder=printable(str(path), _PATH),
            verdict=_VERDICTS.get(row.verdict, "unknown"),
            headline=row.sentence,
            report=f"reports/{key}/{REPORT}" if _is_plain_file(folder.report) else "",
            scenario=printable(str(folder.scenario), _PATH) if _is_plain_file(folder.scenario) else "",
        )

    def _last_view(self, earlier: list[EndedRun]) -> View:
        """Give the verdict of a single run as the result, unless the command ends otherwise, as at a broken limit."""
        code, sentence = self.end.result()
        result = self._rows.get(self._ended[0]) if len(self._ended) == 1 else None
        if result and result.verdict != _VERDICTS.get(verdict_of(code), "unknown"):
            result = None
        step = sentence or ("" if result else f"The command has ended with exit code {code:d}: {self._why(code)}.")
        others = [run for run in earlier if run is not result]
        now, last = machine_clock.time(), read_snapshot(self._announcements)
        return View(
            served_at=now, phase="ended", step=step, last=last, result=result, earlier=others, exit_code=int(code)
        )

    def _why(self, code: ExitCode) -> str:
        """Return the verdict of the command. Exit code 1 stands for an anomaly and for a broken limit."""
        file = self._announcements / BROKEN_LIMITS
        limits = file.read_text("utf-8").splitlines() if code == ExitCode.ANOMALY and file.exists() else []
        if not limits:
            return verdict_of(code)
        has_anomaly = any(row.verdict == "invalid" for path, row in self._rows.items() if path in self._ended)
        words = "; ".join(abridged([limit.rstrip(".") for limit in limits], _MOST_LIMITS, "and "))
        broken = f"broken limits ({words})" if limits[1:] else f"a broken limit ({words})"
        return f"an anomaly, and {broken}" if has_anomaly else broken


def _newest(folders: set[Path]) -> list[Path]:
    """Return the latest folders that still exist: a search removes those of most runs. Names begin with the time."""
    newest: list[Path] = []
    for folder in sorted(folders, key=lambda path: (path.name, path), reverse=True):
        if len(newest) < MOST_EARLIER and folder.is_dir():
            newest.append(folder)
    return newest


def _is_plain_file(path: Path) -> bool:
    """Return whether this is a file and no link: a run folder may come from someone else."""
    return path.is_file() and not path.is_symlink()
