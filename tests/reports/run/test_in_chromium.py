"""The page in a real browser: whatever an operation carries, nothing of it runs, and nothing is fetched."""

import html
import re
import subprocess
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.models import ALL_MODELS, CAUSAL, SERIALIZABLE
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Edge, Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaders import LeaderChange
from quorumquake.reports.index.page import find_runs, write_index
from quorumquake.reports.run.html import render_report, write_report
from quorumquake.reports.servers.node_logs import NodeLogs
from tests.reports import made
from tests.support.needs import need_program

pytestmark = pytest.mark.figures

FLAGS = (
    "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-dev-shm-usage",
    "--disable-background-networking", "--disable-component-update", "--disable-sync", "--hide-scrollbars",
)  # fmt: skip


@pytest.fixture
def visited() -> Iterator[tuple[str, list[str]]]:
    """A server that should never be asked for anything: its address, and the paths it was asked for."""
    asked: list[str] = []

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            asked.append(self.path)
            self.send_error(404)

        def log_message(self, format: str, *args: Any) -> None:  # noqa: A002
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    thread = threading.Thread(target=server.serve_forever)
    thread.start()
    yield f"http://127.0.0.1:{server.server_port}", asked
    server.shutdown()
    thread.join()
    server.server_close()


@pytest.fixture
def browse(tmp_path: Path) -> Callable[..., str]:
    """Open a page as a file in chromium; return the document as it is after everything had its chance to run."""
    chromium = need_program("chromium")

    def dump(page: str, *flags: str) -> str:
        file = tmp_path / "page.html"
        file.write_text(page, encoding="utf-8")
        command = [chromium, *FLAGS, f"--user-data-dir={tmp_path / 'profile'}", "--virtual-time-budget=2000"]
        done = subprocess.run(
            [*command, "--dump-dom", *flags, file.as_uri()], capture_output=True, timeout=120, check=True
        )
        return done.stdout.decode()

    return dump


def without_timeline(page: str) -> str:
    """Remove the two script elements that the page has by right: the data of the timeline, and its program."""
    page, found = re.subn(
        r'<script type="(text/plain" id="timeline-data|module)">.*?</script>', "", page, flags=re.DOTALL
    )
    assert found == 2
    return page


def hostile(server: str) -> list[str]:
    canary = "document.title='OWNED'"
    return [
        f"<script>{canary};fetch('{server}/script')</script>",
        f"</style></svg></title><script>{canary}</script>",
        f'"><img src="{server}/img" onerror="{canary}">',
        f"' onload='{canary}' x='",
        f"]]><svg onload=\"{canary}\"><image href='{server}/svg'/></svg>",
        f"<link rel=stylesheet href={server}/css><base href={server}>",
        f"--><iframe srcdoc='<script>top.{canary}</script>'></iframe><!--",
        f"<meta http-equiv=refresh content='0;url={server}/refresh'>",
        f"{{{{ 7*7 }}}}{{% include '{server}' %}}",
        "\u202egnp.exe\u202c \x00\x07\x1b[31m \ufeff\u200b \ud7ff $\\frac{1}{0}$",
        "日本語 🏦 " * 20,
        "x" * 200_000,
    ]


def hostile_page(server: str, folder: RunFolder) -> str:
    words = hostile(server)
    ops: list[Op] = []
    for number, word in enumerate(words):
        entry = {"id": number, "via": word, word[:500]: [word, {word: word}], "read": [[word] * 5, word, None]}
        for type_ in ("invoke", ("ok", "fail", "info")[number % 3]):
            error = [word, entry] if type_ in ("fail", "info") else None
            ops.append(Op(0, len(ops) * SECOND, number, type_, word, entry, error))  # pyright: ignore[reportArgumentType]
        for f in (f"start-{word}", f"stop-{word}"):
            evidence = {"verified": True, "measured": {word: word}}
            for _ in range(2):
                value = {"id": number, word: word, "targets": [word], "evidence": evidence}
                ops.append(Op(0, len(ops) * SECOND, "nemesis", "info", f, value))
    history = History.from_ops(ops)
    chosen = [int(i) for i in range(history.n) if history.type[i] == 0][:5]
    pairs = zip(chosen, [*chosen[1:], chosen[0]], strict=True)
    edges = [Edge(a, b, word, word) for (a, b), word in zip(pairs, words, strict=False)]
    anomalies = [Anomaly(word, chosen, word, edges, [word]) for word in words]
    verdict = Verdict(words[0], False, anomalies, dict.fromkeys(words, 2), note=words[1])
    judged = made.results(
        False, workload=words[0], claim=words[1], verdicts=[verdict], warnings=words, history_sha256=words[2]
    )
    options = dict.fromkeys(words, words[0])
    odd = made.spec(bug=words[0], command=words[1], seed=words[2], versions=options, workload_options=options)
    words = [word.replace("\x00", "").replace("\n", " ")[:3000] for word in words]
    leaders = [LeaderChange(n * SECOND, what, word) for what in words for n, word in enumerate(words)]
    return render_report(judged, history, odd, leaders, hostile_logs(folder, words))


def hostile_logs(folder: RunFolder, words: list[str]) -> NodeLogs | None:
    """Each word as a line, at every second, in a file that is named by one of them."""
    folder.write_origin(made.EPOCH_NS)
    lines = [f"{made.rfc3339(n * SECOND)} {word}\n{word}\n" for n in range(40) for word in words]
    for word in words:
        name = re.sub(r"[/\x00]", "_", word)[:60]
        (folder.logs / f"{name}.log").write_text("".join(lines), encoding="utf-8", errors="surrogatepass")
    return NodeLogs.open(folder)


def test_hostile_values_are_shown_as_text(
    browse: Callable[..., str], visited: tuple[str, list[str]], tmp_path: Path
) -> None:
    server, asked = visited
    page = hostile_page(server, RunFolder(tmp_path))
    assert "Leaders</h2>" in page
    assert "Logs of the nodes" in page
    dom = without_timeline(browse(page))
    title = re.search(r"<title>(.*?)</title>", dom, re.DOTALL)
    assert title
    assert "OWNED" not in html.unescape(title[1]).split("document.title=")[0]
    assert asked == []
    elements = set(re.findall(r"<([a-zA-Z][\w-]*)", dom))
    assert not elements & {"script", "img", "image", "iframe", "link", "base", "object", "embed", "form"}, elements
    assert not re.findall(r"<[^>]*\son\w+\s*=", re.sub(r'"[^"]*"', '""', dom))
    assert "<script>document.title=" in html.unescape(dom)  # and yet it can be read
    assert "\u202e" not in dom
    assert "\\u202egnp.exe" in dom
    assert "{{ 7*7 }}" in dom
    assert len(page) < 6_000_000


def test_the_test_detects_a_script_that_runs(browse: Callable[..., str], visited: tuple[str, list[str]]) -> None:
    """The same words unescaped, without the page's policy, do run and do fetch: the test above can fail."""
    server, asked = visited
    dom = browse("<!doctype html><title>calm</title>" + "".join(hostile(server)[:3]))
    assert "<title>OWNED</title>" in dom
    assert "/img" in asked


def test_the_content_policy_blocks_scripts_without_escaping(
    browse: Callable[..., str], visited: tuple[str, list[str]]
) -> None:
    server, asked = visited
    page = made.page(made.results(), History.from_ops(made.bank_run(6).ops(), BANK_ENCODER))
    dom = browse(page.replace("<footer>", "<footer>" + "".join(hostile(server)[:4])))
    assert "<title>OWNED</title>" not in dom
    assert asked == []


MEASURE = """<script>
const inside = (small, big) => small.left >= big.left - 2 && small.right <= big.right + 2;
const found = [];
for (const svg of document.querySelectorAll('svg')) {
  for (const text of svg.querySelectorAll('text')) {
    if (!inside(text.getBoundingClientRect(), svg.getBoundingClientRect())) found.push('cut: ' + text.textContent);
  }
}
for (const text of document.querySelectorAll('p, li, dt, dd, td, th, summary, h1, h2, h3')) {
  if (text.getBoundingClientRect().right > innerWidth) found.push('outside: ' + text.textContent.slice(0, 60));
}
const labels = [...document.querySelectorAll('section .timeline .label')];
const boxes = labels.map(e => [e.textContent, e.getBoundingClientRect()]);
for (const [i, [a, p]] of boxes.entries()) for (const [b, q] of boxes.slice(i + 1))
  if (p.left < q.right && q.left < p.right && p.top < q.bottom && q.top < p.bottom) found.push('overlap: ' + a + b);
if (document.documentElement.scrollWidth > innerWidth) found.push('page wider than window');
top.document.title = 'measured ' + innerWidth + ' ' + JSON.stringify(found);
</script>"""


@pytest.mark.parametrize(("size", "width"), [(5, 360), (8, 1200)])
def test_no_element_is_cut_off_or_overlaps(browse: Callable[..., str], tmp_path: Path, size: int, width: int) -> None:
    """Measured by the browser, on a phone too: all text is inside the window; only drawings scroll."""
    folder = made.real_folder(tmp_path / "runs")
    history = History.load(folder.path, BANK_ENCODER)
    models = dict.fromkeys(ALL_MODELS, False) | {SERIALIZABLE: True, CAUSAL: "unknown"}
    judged = made.results(False, verdicts=made.verdicts(made.cycle_of(history, size)), models=models)
    folder.write_json(folder.results, judged)
    page = without_timeline(write_report(folder, history).read_text()).replace("<details", "<details open")
    page = re.sub(r"<meta http-equiv=[^>]*>", "", page).replace("</body>", MEASURE + "</body>")
    frame = f'<!doctype html><title></title><iframe width="{width}" height="900" srcdoc="{html.escape(page)}"></iframe>'
    title = re.search(r"<title>measured (.*?)</title>", browse(frame))
    assert title
    assert html.unescape(title[1]) == f"{width} []"


def test_the_index_filters_by_the_address_and_by_its_fields(browse: Callable[..., str], tmp_path: Path) -> None:
    """Its script runs under the policy. The frame is as narrow as a phone."""
    made.many_runs(tmp_path / "runs")
    page = write_index(tmp_path / "runs", list(find_runs(tmp_path / "runs")))
    probe = """<title></title><iframe width=360 src="runs/index.html#incident=Lost+writes"></iframe><script>
      onload = () => {
        const { document: page, location } = frames[0];
        const rows = (tag) => [...page.querySelectorAll(`${tag}[data-run]:not([hidden])`)].length;
        const seen = [rows('tr'), rows('li')];
        const field = page.querySelector('input');
        field.value = 'SEED1 wrong-total';
        field.dispatchEvent(new Event('input', { bubbles: true }));
        document.title = [...seen, rows('tr'), rows('li'), page.documentElement.scrollWidth, location.hash].join(' ');
      };</script>"""
    assert page.parent.parent == tmp_path
    dom = html.unescape(browse(probe, "--allow-file-access-from-files"))
    assert "<title>2 3 1 2 360 #text=SEED1+wrong-total&incident=Lost+writes</title>" in dom


@pytest.mark.parametrize(("search", "seeds"), [("seed+7", "7"), ("Seed7+bank", "7"), ("seed+17", "17"), ("seed+2", "")])
def test_the_index_finds_a_seed_and_no_other_number(browse: Callable[..., str], tmp_path: Path, search, seeds) -> None:
    for seed in (7, 17, 70):
        run = RunFolder.create(tmp_path / "runs", "bank", f"seed{seed}")
        run.write_json(run.spec, made.spec(seed=seed))
        run.write_json(run.results, made.results(True))
    write_index(tmp_path / "runs", list(find_runs(tmp_path / "runs")))
    probe = f"""<title></title><iframe src="runs/index.html#text={search}"></iframe><script>
      onload = () => {{
        const rows = [...frames[0].document.querySelectorAll('tr[data-run]:not([hidden])')];
        document.title = `[${{rows.map((row) => row.textContent.match(/seed (\\d+)/)[1])}}]`;
      }};</script>"""
    assert f"<title>[{seeds}]</title>" in browse(probe, "--allow-file-access-from-files")


def test_folded_parts_are_printed(browse: Callable[..., str]) -> None:
    history = History.from_ops(made.bank_run(6).ops(), BANK_ENCODER)
    page = made.page(made.results(False, verdicts=made.verdicts(made.cycle_of(history, 2))), history)
    probe = """<script>onload = () => {
      const seen = () => ['.op', '.fold pre', '.timeline'].map((it) => document.querySelector(it).checkVisibility());
      const onScreen = seen();
      for (const rule of document.styleSheets[0].cssRules) if (rule.media?.mediaText === 'print') rule.media = 'all';
      document.title = `${onScreen} ${seen()}`;
    };</script>"""
    page = re.sub(r"<meta http-equiv=[^>]*>", "", page).replace("</body>", probe + "</body>")
    assert re.search(r"<title>true,false,\w+ true,true,true</title>", browse(page))


def test_both_colour_schemes_work(browse: Callable[..., str]) -> None:
    """The page follows the reader's preference, and so do its pictures."""
    history = History.from_ops(made.bank_run(6).ops(), BANK_ENCODER)
    page = made.page(made.results(False, verdicts=made.verdicts(made.cycle_of(history, 2))), history)
    probe = """<script>
      const of = (selector, name) => getComputedStyle(document.querySelector(selector))[name];
      const ink = [of('.op .fact', 'color'), of('.figure text', 'fill')];
      document.title = [of('body', 'backgroundColor'), ...ink].join('|');
    </script>"""
    page = re.sub(r"<meta http-equiv=[^>]*>", "", page).replace("</body>", probe + "</body>")
    light, dark = (
        re.findall(r"\d+", (re.search(r"<title>(.*?)</title>", browse(page, *flags)) or ["", ""])[1])
        for flags in ((), ("--blink-settings=preferredColorScheme=0",))
    )
    brightness = [[sum(map(int, colours[i : i + 3])) for i in (0, 3, 6)] for colours in (light, dark)]
    (page_light, *ink_light), (page_dark, *ink_dark) = brightness
    assert page_light - max(ink_light) > 300
    assert min(ink_dark) - page_dark > 300
