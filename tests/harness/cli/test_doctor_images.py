"""``doctor`` says which images an engine lacks, and never waits for a registry."""

import http.server
import json
import re
import threading
from urllib.parse import unquote

import pytest

from quorumquake.cluster.hosts.docker import images, locality, trials
from quorumquake.cluster.hosts.docker.free_memory import FreeMemory
from quorumquake.harness.cli.doctor import command as doctor
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import ExitCode

PD, TIKV, HELPER = "image of PD", "image of TiKV", "helper image"


class FakeEngine(http.server.BaseHTTPRequestHandler):
    """An engine on amd64 that has the ``images`` of its server, and records the ``downloads`` that it is asked for."""

    def do_GET(self):
        image = re.search(r"/images/(.+)/json", unquote(self.path))
        if not image:
            self.answer(200, {"ApiVersion": "1.41", "Version": "20.10", "Arch": "amd64", "DockerRootDir": "/"})
        elif image[1] in self.server.images:
            self.answer(200, {"Id": "sha256:1", "Architecture": self.server.images[image[1]]})
        else:
            self.answer(404, {"message": "No such image"})

    def do_POST(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if re.search(r"/build|/images/create", self.path):
            self.server.downloads.append(self.path)
        self.answer(500, {"message": "refused"})

    def do_DELETE(self):
        self.answer(404, {"message": "No such container"})

    def answer(self, status, content):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(content).encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def engine(monkeypatch):
    """A remote engine without images."""
    with http.server.HTTPServer(("127.0.0.1", 0), FakeEngine) as server:
        server.images, server.downloads = {}, []
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv("DOCKER_HOST", f"tcp://127.0.0.1:{server.server_port}")
        monkeypatch.delenv(images.VARIABLE, raising=False)
        monkeypatch.setattr(trials, "local_capabilities", list)  # slow, like the next two
        monkeypatch.setattr(doctor, "_nemeses", lambda _: ())
        monkeypatch.setattr(doctor, "CLIENTS", ())
        yield server
        server.shutdown()
    assert server.downloads == []


@pytest.fixture
def local_engine(engine, monkeypatch):
    monkeypatch.setattr(locality, "shares_machine", lambda _: True)
    monkeypatch.setattr(FreeMemory, "at_least", lambda _: None)
    return engine


@pytest.fixture
def examine(capsys):
    def run(*words):
        assert invoke(["doctor", "--format", "json", *words]) == ExitCode.VALID
        return {
            diagnosis["subject"]: (diagnosis["state"], diagnosis["text"])
            for diagnosis in json.loads(capsys.readouterr().out)
        }

    return run


def test_it_looks_for_the_images_that_the_options_name(local_engine, examine):
    local_engine.images |= {"pingcap/pd:v8.5.8": "amd64", "mirror/tikv:v8.5.8": "amd64"}
    found = examine("--version", "v8.5.8")
    assert (found[PD][0], found[TIKV][0]) == ("ok", "missing")
    assert re.search("pingcap/tikv:v8.5.8 .*docker load", found[TIKV][1])
    assert HELPER not in found
    found = examine("--version", "v8.5.8", "--pd-image", "mirror/pd", "--kv-image", "mirror/tikv")
    assert (found[PD][0], found[TIKV][0]) == ("missing", "ok")
    assert examine("--version", "v8.1.2")[PD][0] == "missing"


def test_an_image_for_another_processor_is_not_ok(local_engine, examine):
    local_engine.images["pingcap/pd:v8.5.8"] = "arm64"
    state, text = examine("--version", "v8.5.8")[PD]
    assert state == "missing"
    assert re.search("arm64.*amd64", text)


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize("own", ["", "own/helper:1"])
def test_a_remote_engine_neither_builds_nor_pulls_the_missing_helper_image(examine, monkeypatch, own):
    monkeypatch.setenv(images.VARIABLE, own)
    found = examine()
    assert [found[subject][0] for subject in ("docker", PD, TIKV, HELPER)] == ["missing"] * 4
    assert (own or "docker build --tag quorumquake/helper:") in found[HELPER][1]


@pytest.mark.parametrize(
    ("words", "claim"), [(("--version", "v8.5.4"), "v8.5.4 has "), (("--version", "nightly"), "may have ")]
)
def test_it_counts_the_known_bugs_of_the_release_without_its_images(local_engine, examine, words, claim):
    state, text = examine(*words)["known bugs"]
    assert (state, claim in text, "serious" in text, "v8.5.8" in text) == ("ok", True, True, True)


@pytest.mark.usefixtures("local_engine")
def test_only_the_known_bugs_are_a_note(capsys):
    invoke(["doctor"])
    (note,) = (line for line in capsys.readouterr().out.splitlines() if line.startswith("note"))
    assert "known bugs" in note
