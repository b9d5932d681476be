"""The guards of the live page's server, and what it says about runs."""

import contextlib
import os
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import msgspec
import psutil
import pytest

from quorumquake import EnvironmentFailure, ExitCode, RunFolder, make_spec, plan_run, run
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.text import WarningText
from quorumquake.harness.lab import client
from quorumquake.harness.lab.order_queue import OrderQueue
from quorumquake.harness.live import server
from quorumquake.harness.live.server import MOST_CONNECTIONS, with_page
from quorumquake.harness.live.server_board import MOST_EARLIER, Board
from quorumquake.harness.live.server_routes import LARGEST_BODY
from quorumquake.harness.live.snapshots import write_snapshot
from quorumquake.harness.records.live import ANNOUNCEMENTS, Snapshot
from quorumquake.harness.records.orders import Answer, Heal, Menu
from quorumquake.harness.run.announcement import Announcement, Announcer
from tests.support.labs import http_client, until
from tests.support.needs import need_program
from tests.support.ports import free_port

HEAL = b'{"order": "heal"}'
DATA = (("GET", "/api/view"), ("GET", "/api/menu"), ("POST", "/api/order"), ("POST", "/api/end"))


@pytest.fixture
def queue():
    queue = OrderQueue()
    queue.menu = Menu([], 1)
    return queue


@pytest.fixture
def serve(tmp_path, queue, virtual_clock):
    """Decorate a function with it to call that with the address and a client, while the server runs."""

    def call(test, **options):
        def command(address):
            with http_client(address) as http:
                test(address, http)
            return ExitCode.VALID

        with_page(command, tmp_path, **{"orders": queue} | options)

    return call


def stored_run(out, name="20270101T000000Z-seed1", report="<p>the report"):
    folder = RunFolder(out / "bank" / name)
    folder.path.mkdir(parents=True)
    folder.spec.write_text('{"workload": "bank", "name": "<b>yesterday"}')
    folder.report.write_text(report)
    return folder


def test_only_the_page_itself_needs_no_token(serve, queue):
    @serve
    def _(address, http):
        token = address.token
        wrong = ("", token, "Bearer", f"Bearer {token[:-1]}", f"Bearer {token}x", "Bearer \xe9".encode("latin-1"))
        for method, path in DATA:
            for header in wrong:
                headers = {"Authorization": header, "Cookie": f"token={token}"}
                assert http.request(method, f"{path}?token={token}", headers=headers, content=HEAL).status_code == 401
        page = http.get("/", headers={"Authorization": ""})
        assert page.status_code == 200
        assert token not in page.text
        assert page.headers["X-Frame-Options"] == "DENY"
        assert "script-src 'sha256-" in page.headers["Content-Security-Policy"]

    assert queue.take() == []


def test_other_host_names_and_origins_are_refused_even_with_the_token(serve, queue):
    @serve
    def _(address, http):
        own = f"127.0.0.1:{address.port}"
        hosts = ("other.test", f"other.test:{address.port}", "localhost.other.test", "127.0.0.1.test", "a@localhost")
        origins = ("null", "http://other.test", "http://127.0.0.1:1", f"https://{own}", "http://127.0.0.1")
        for headers in (*({"Host": host} for host in hosts), *({"Origin": origin} for origin in origins)):
            for method, path in (("GET", "/"), *DATA, ("OPTIONS", "/api/order")):
                assert http.request(method, path, headers=headers, content=HEAL).status_code == 403, headers

    assert queue.take() == []


def test_a_tunnel_may_have_another_port_and_name(serve):
    @serve
    def _(address, http):
        for host in ("localhost:8000", "127.0.0.1:9", "[::1]:8000", "localhost"):
            assert http.get("/api/view", headers={"Host": host, "Origin": f"http://{host}"}).json()["takes_orders"]


def test_it_listens_on_loopback_only_and_names_a_port_that_is_taken(serve, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        with pytest.raises(EnvironmentFailure, match=f"{port}.*--port"):
            serve(None, port=port)
        with pytest.raises(EnvironmentFailure, match=f"{port}.*--metrics"):
            serve(None, metrics=("127.0.0.1", port))
    assert ANNOUNCEMENTS not in os.environ

    def listeners(address, http):
        own = psutil.Process().net_connections("tcp")
        assert {each.laddr.ip for each in own if each.laddr.port == address.port} == {"127.0.0.1"}

    serve(listeners)


@pytest.mark.parametrize(
    ("path", "silent_s", "was_typed", "waits_s"),
    [("view", 0, False, 1.5), ("view", 4, True, 120), ("view", 6, True, 0), ("view?once", 0, True, 0)],
)
def test_the_end_waits_only_for_an_open_page(serve, virtual_clock, monkeypatch, *, path, silent_s, was_typed, waits_s):
    monkeypatch.setattr(server, "_was_typed", lambda: was_typed)

    @serve
    def _(address, http):
        http.get(f"/api/{path}")
        virtual_clock.sleep(silent_s)

    assert virtual_clock.now_s - silent_s == pytest.approx(waits_s, abs=0.06)


def test_a_wrong_order_is_refused_and_never_reaches_the_run(serve, queue):
    deep = b'{"order": "inject", "fault": {"a": ' + b"[" * 60_000
    wrong = (b"", b"[]", b'{"order": "explode"}', b'{"order": "heal", "all": 1}', b'{"order": "note", "text": "\xff"}')

    @serve
    def _(address, http):
        for body in (*wrong, deep):
            answer = http.post("/api/order", content=body)
            assert (answer.status_code, answer.json()["outcome"]) == (400, "refused")
        large = b" " * LARGEST_BODY + HEAL
        assert http.post("/api/order", content=large).status_code == 413
        assert http.post("/api/order", content=iter([large])).status_code == 413  # without a length

    assert queue.take() == []


def test_a_watching_page_refuses_orders(serve):
    def watch(address, http):
        assert not http.get("/api/view").json()["takes_orders"]
        assert {http.request(method, path, content=HEAL).status_code for method, path in DATA[1:]} == {403}

    serve(watch, orders=None)


def test_an_order_that_the_run_never_answers_fails_at_the_end(serve, queue):
    with ThreadPoolExecutor() as pool:
        answers = []

        @serve
        def _(address, http):
            answers.append(pool.submit(client.send, address, Heal()))
            until(queue.take)

        with pytest.raises(client.OrderFailed, match="has ended"):
            answers[0].result()


def test_the_listener_for_prometheus_has_only_the_figures(serve, queue, tmp_path):
    port = free_port()

    def scrape(address, http):
        Announcer(Path(os.environ[ANNOUNCEMENTS]), tmp_path, Watcher())
        write_snapshot(tmp_path, Snapshot(written_at=1, title="", now=7, totals={"ok": 12}))
        assert 'outcome="ok"' in http.get(f"http://127.0.0.1:{port}/metrics", headers={"Authorization": ""}).text
        for method, path in (("GET", "/"), *DATA):
            assert http.request(method, f"http://127.0.0.1:{port}{path}").status_code == 404
        assert http.get("/metrics").status_code == 404

    serve(scrape, metrics=("127.0.0.1", port))


def test_only_the_reports_of_listed_runs_are_served_and_in_a_sandbox(serve, tmp_path):
    folder = stored_run(tmp_path)
    linked = stored_run(tmp_path, "20260101T000000Z-seed1")
    linked.report.unlink()
    linked.report.symlink_to(folder.spec)

    @serve
    def _(address, http):
        listed, with_link = until(lambda: client.view_of(address).earlier)
        assert (listed.name, listed.verdict, with_link.report) == ("<b>yesterday", "unknown", "")
        assert address.token not in listed.report
        report = http.get(listed.report, headers={"Authorization": ""})
        assert report.text == "<p>the report"
        assert "sandbox" in report.headers["Content-Security-Policy"]
        assert "allow-same-origin" not in report.headers["Content-Security-Policy"]
        key = listed.report.split("/")[1]
        for path in (f"{key}/spec.json", f"{key[::-1]}/report.html", "%2e%2e/report.html"):
            assert http.get(f"/reports/{path}").status_code == 404
        assert http.post("/api/order", content=HEAL, headers={"Authorization": f"Bearer {key}"}).status_code == 401


@pytest.mark.testbed(name="chromium")
def test_the_script_of_a_report_cannot_read_the_token_of_the_page_that_opened_it(serve, tmp_path):
    from tests.reports.browser import launch

    script = "try { document.title = opener.location.hash } catch (error) { document.title = error.name }"
    stored_run(tmp_path, report=f"<script>{script}</script>")

    @serve
    def _(address, http):
        (listed,) = until(lambda: client.view_of(address).earlier)
        with launch(need_program("chromium")) as browser:
            page = browser.new_page()
            page.goto(address.url)
            with page.expect_popup() as opened:
                page.evaluate("report => { open(report) }", listed.report)
            opened.value.wait_for_load_state()
            assert opened.value.title() == "SecurityError"


@pytest.mark.long
def test_slow_and_vanished_readers_delay_neither_orders_nor_the_end(serve, queue, tmp_path, capfd):
    stored_run(tmp_path, report="x" * 30_000_000)  # more than the buffers of a connection
    with contextlib.ExitStack() as stack, ThreadPoolExecutor() as pool:

        def begin(address, text):
            connection = stack.enter_context(socket.create_connection(("127.0.0.1", address.port)))
            connection.sendall(text.encode())
            return connection

        @serve
        def _(address, http):
            (listed,) = until(lambda: client.view_of(address).earlier)
            headers = f"HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {address.token}\r\n"
            begin(address, f"GET /{listed.report} {headers}\r\n").recv(1)
            begin(address, f"POST /api/order {headers}Content-Length: 99\r\n\r\n{{")
            begin(address, "no HTTP\r\n\r\n")
            closed = begin(address, f"POST /api/order {headers}Content-Length: {len(HEAL)}\r\n\r\n{HEAL.decode()}")
            ((_, unheard),) = until(queue.take)
            closed.close()
            answer = pool.submit(client.send, address, Heal())
            ((_, awaited),) = until(queue.take)
            for each in (unheard, awaited):
                each.set_result(Answer("done", "Healed."))
            assert answer.result().text == "Healed."
            silent = [begin(address, "") for _ in range(MOST_CONNECTIONS + 1)]
            assert silent[-1].recv(1) == b""

    assert capfd.readouterr() == ("", "")


def test_the_board_follows_a_run_and_ignores_the_snapshots_of_dead_ones(tmp_path):
    (announcements := tmp_path / "announcements").mkdir()
    board = Board(announcements, tmp_path, "idle")
    ours, killed, foreign = (stored_run(tmp_path, f"2027Z-seed{seed}").path for seed in range(3))
    with subprocess.Popen([sys.executable, "-S", "-c", ""]) as dead:
        (announcements / "dead.run").write_bytes(msgspec.json.encode(Announcement(bytes(killed), dead.pid)))
    announcer = Announcer(announcements, ours, Watcher())
    announcer.step(WarningText("warning: kv1 gave up"))
    announcer.step("creating the containers")
    assert (board.view().phase, board.view().step) == ("starting", "creating the containers")
    for folder in (ours, killed, foreign):
        write_snapshot(folder, Snapshot(written_at=1, title=folder.name, now=0))
    assert [each.title for each in board.view().running] == [ours.name]
    until(lambda: [each.folder for each in board.view().earlier] == [str(foreign), str(killed)])
    (ours / "live.json").unlink()
    announcer.begin_check()
    assert board.view().phase == "checking"
    assert Board(announcements, tmp_path, "idle").view().phase == "checking"  # although it has seen no snapshot


def test_the_list_of_earlier_runs_is_bounded(tmp_path):
    names = [stored_run(tmp_path, f"20{year}Z-seed1").path.name for year in range(10, 15 + MOST_EARLIER)]
    board = Board(tmp_path, tmp_path, "")
    assert [Path(each.folder).name for each in until(lambda: board.view().earlier)] == names[:4:-1]


@pytest.mark.long
def test_a_valid_run_is_not_the_result_of_a_command_that_fails(tmp_path, monkeypatch):
    monkeypatch.setenv(ANNOUNCEMENTS, str(tmp_path))
    run(plan_run(make_spec("bank", seed=1, nemesis="none", time_limit="5s", rate=30, out=tmp_path / "runs")))
    board = Board(tmp_path, tmp_path / "runs", "")
    board.end.set_result((ExitCode.ANOMALY, ""))
    view = board.view()
    assert (view.phase, view.exit_code, view.result) == ("ended", ExitCode.ANOMALY, None)
