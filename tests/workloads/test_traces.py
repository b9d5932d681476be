"""The trace ids that a service receives are those that the report shows."""

import json
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.reports.words.operations import Traces
from tests.support.forked import quorumquake
from tests.workloads.test_http import MAPPING, run
from tests.workloads.test_http_client import LOST, VALUE, Script

JAEGER = "https://jaeger.example/trace/{trace_id}?a=1&b=2"
SIMULATED, REAL = "asgi:tests.workloads.wallet:twice", "http://127.0.0.1:1"  # nothing connects to it
INVOCATION = Op(4, 0, 0, "invoke", "transfer", VALUE)


def planned(folder, target, mapping=MAPPING, seed=1):
    (folder / "mapping.toml").write_text(mapping)
    return plan_run(make_spec("http", target=target, mapping=folder / "mapping.toml", seed=seed, nemesis="none"))


def sent_by(plan):
    """Return the headers of a transfer that needs two requests, and the trace that a report has for it."""
    loop, headers = VirtualLoop(), []

    class Listener(Script):
        async def send(self, request):
            headers.append([value for name, value in request.headers.items() if name.lower() == "traceparent"])
            return await super().send(request)

    done = loop.run_until_complete(plan.workload.client(Listener(loop, [LOST, 201])).invoke(INVOCATION))
    return headers, Traces.of_run({"trace_seed": plan.trace_seed}).find(INVOCATION, done)


def test_the_requests_of_an_operation_are_spans_of_one_trace(tmp_path):
    ([first], [second]), trace = sent_by(planned(tmp_path, SIMULATED))
    assert first != second
    assert all(re.fullmatch(rf"00-{trace.id}-[0-9a-f]{{16}}-01", header) for header in (first, second))


def test_only_a_simulated_run_repeats_its_ids(tmp_path):
    def ids(target, *seeds):
        return {sent_by(planned(tmp_path, target, seed=seed))[1].id for seed in seeds}

    assert [len(ids(SIMULATED, 1, 1)), len(ids(SIMULATED, 1, 2)), len(ids(REAL, 1, 1))] == [1, 2, 2]


def test_a_header_of_the_mapping_stays_and_the_report_shows_no_id(tmp_path):
    mapping = MAPPING.replace("{key = ", '{TraceParent = "mine", key = ')
    assert sent_by(planned(tmp_path, SIMULATED, mapping)) == ([["mine"], ["mine"]], None)


def test_no_id_is_shown_that_was_not_sent():
    sent, refused = (INVOCATION.replace(ext={"requests": requests}) for requests in ([[0, 1, 201, "POST /"]], []))
    assert Traces("seed").find(INVOCATION, sent)
    assert Traces("seed").find(INVOCATION, refused) is Traces("seed").find(INVOCATION, None) is None
    assert Traces.of_run({"trace_url": JAEGER}).find(INVOCATION, sent) is None  # a run of an earlier release


@pytest.mark.parametrize(
    "template", ["javascript:a('{trace_id}')", "https://a/", "//a/{trace_id}", "http://a/\n{trace_id}"]
)
def test_a_template_must_be_a_web_address_with_the_placeholder(template):
    for command in ("run", "report", "replay", "shrink", "gate"):
        with pytest.raises(UsageError, match=r"--trace-url must be an http or https URL that contains \{trace_id\}"):
            invoke([command, "http", "--trace-url", template])
    assert Traces.of_run({"trace_seed": "seed", "trace_url": template}) == Traces("seed", "")  # in someone's folder


def test_a_run_without_a_service_refuses_the_option():
    with pytest.raises(UsageError, match="--trace-url needs --target"):
        make_spec("bank", trace_url=JAEGER)


@pytest.mark.long
def test_a_service_exports_the_traces_of_a_proof(tmp_path):
    command = [sys.executable, "-m", "tests.workloads.traced_wallet", tmp_path / "spans"]
    with subprocess.Popen(command, cwd=Path(__file__).parents[2], stdout=subprocess.PIPE, text=True) as server:
        try:
            done = run(f"http://127.0.0.1:{int(server.stdout.readline())}", tmp_path, MAPPING, "--trace-url", JAEGER)
        finally:
            server.send_signal(signal.SIGINT)  # it answers the open requests first
    assert done.returncode == 1, done.stdout + done.stderr
    folder = Path(json.loads(done.stdout)["run"])
    spans = [json.loads(line) for line in (tmp_path / "spans").read_text().splitlines()]
    assert all(span["parent_id"] for span in spans)  # each request had the header, also those of the set-up
    exported = {(span["context"]["trace_id"].removeprefix("0x"), span["name"]) for span in spans}

    proof = (folder / "report.html").read_text().partition('id="proof"')[2].partition("</section>")[0]
    shown = re.findall(r'jaeger\.example/trace/(\w+)\?a=1&amp;b=2">\1</a></p>\s*<details><summary>index (\d+)', proof)
    assert len(shown) == proof.count('<li class="op">') > 0
    history = History.load(folder)
    assert set(re.findall(r"\(index (\d+)", proof)) <= {index for _, index in shown}
    requests = [(trace, history.op(int(history.pair[int(index)])).ext["requests"]) for trace, index in shown]
    answered = {(trace, line.replace("%20", " ")) for trace, sent in requests for _, _, status, line in sent if status}
    assert answered
    assert answered <= exported

    assert quorumquake("report", folder, "--trace-url", "http://tempo.example/{trace_id}").returncode == 0
    assert f'href="http://tempo.example/{shown[0][0]}"' in (folder / "report.html").read_text()
