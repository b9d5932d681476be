"""The table of options: what the command line, a TOML file and Python make of it is the same."""

import shlex

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.cli import invoke
from quorumquake.harness.cli.parser import cli
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.config.given_options import read_file
from quorumquake.harness.config.options import IN_FILE, RESERVED, RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.plan import make_spec, spec_of
from tests.support.properties import examples

NAMES = st.text("abcdefgh-/._ '\"$", min_size=1, max_size=12).filter(lambda text: text[0] != "-")
TAGS = st.from_regex(r"[a-h0-9_][a-h0-9_.-]{0,11}", fullmatch=True)
COMMON = {
    "nemesis_interval": st.integers(1, 10**7).map(lambda ms: f"{ms}ms"),
    "time_limit": st.floats(0.01, 30 * 86_400).map(lambda seconds: round(seconds, 3)),
    "concurrency": st.integers(1, 10_000),
    "rate": st.floats(0, 1_000_000).map(lambda rate: round(rate, 3)),
    "seed": st.integers(0, 2**53 - 1),
    "fail_fast": st.booleans(),
}
SIM = {"nodes": st.integers(3, 50), "bug": st.sampled_from([None, "unsynced-log", "tso-fallback"])}
REAL = {"readback": st.floats(0, 1), "client_anomalies": st.sampled_from(["unknown", "fail", "ignore"])}
DOCKER = {"pd": st.integers(1, 9), "kv": st.integers(1, 50), "kv_image": NAMES, "version": TAGS}
GIVEN = st.one_of(
    st.fixed_dictionaries({"nemesis": st.sampled_from(["none", "kill", "kill,clock"])}, optional=COMMON | SIM),
    st.fixed_dictionaries(
        {"cluster": st.just("docker"), "nemesis": st.sampled_from(["none", "kill"])}, optional=COMMON | REAL | DOCKER
    ),
    st.fixed_dictionaries({"cluster": st.just("pd://10.0.0.1:2379")}, optional=COMMON | REAL),
)


def parse(line: str) -> RunSpec:
    """The spec that a command line gives."""
    words = shlex.split(line)
    assert words[:2] == ["quorumquake", "run"]
    params = cli.commands["run"].make_context("run", words[2:]).params
    typed = {name: params[name.replace("-", "_")] for name in IN_FILE if name not in RESERVED}
    return spec_of(params["workload"], {name: value for name, value in typed.items() if value is not None}, {})


@pytest.mark.long
@settings(deadline=None, max_examples=examples(60))
@given(GIVEN, st.integers(2, 30))
def test_the_printed_command_line_gives_the_same_spec(options, accounts):
    spec = make_spec("bank", {"accounts": accounts}, **options)
    assert parse(spec.command_line()) == spec


@pytest.mark.long
@settings(deadline=None, max_examples=examples(30))
@given(GIVEN)
def test_a_file_gives_the_same_spec_as_python(tmp_path_factory, options):
    file = tmp_path_factory.mktemp("toml") / "options.toml"
    options = {"seed": 1, **{name: value for name, value in options.items() if value is not None}}
    file.write_text("".join(f"{name} = {msgspec.json.encode(value).decode()}\n" for name, value in options.items()))
    assert spec_of("bank", {}, read_file(file, tmp_path_factory.getbasetemp())) == make_spec("bank", **options)


@pytest.mark.parametrize(
    ("arguments", "named"),
    [
        (["--kv-image", "mycorp/tikv", "--version", "v99"], "--kv-image.*--version.*--cluster docker"),
        (["--subnet", "10.0.0.0/24", "--cluster", "docker:mine"], "--subnet.*--cluster docker"),
        (["--nodes", "4", "--cluster", "docker"], "--nodes.*--cluster sim"),
        (["--readback", "1"], "--readback.*--cluster docker.*pd://"),
    ],
)
def test_options_without_effect_on_the_cluster_are_refused(arguments, named):
    with pytest.raises(UsageError, match=named):
        invoke(["run", "bank", "--dry-run", *arguments])


def test_one_file_can_serve_several_clusters(tmp_path):
    file = tmp_path / "quorumquake.toml"
    file.write_text("kv-image = 'mycorp/tikv'\nnodes = 4\n")
    options = read_file(None, tmp_path)
    with pytest.raises(UsageError, match="--kv-image needs --cluster docker"):
        spec_of("bank", {}, options)
    assert spec_of("bank", {"cluster": "sim"}, options).nodes == 4
    docker = spec_of("bank", {"cluster": "docker", "nemesis": ()}, options).docker
    assert docker is not None
    assert docker.kv_image == "mycorp/tikv"


def test_every_default_is_valid():
    assert [name for name, it in RUN.items() if it.default is not None and it.read(it.default) is None] == []


@pytest.mark.parametrize(
    ("text", "place", "properties"),
    [
        ("sim", "", {"owned", "simulated"}),
        ("docker", "", {"owned", "new_servers", "real_tikv"}),
        ("docker:mine", "mine", {"owned", "kept", "real_tikv"}),
        ("pd://docker:2379", "docker:2379", {"real_tikv"}),
        ("mysql://me@docker/test?ssl-mode=required", "mysql://me@docker/test", {"sql"}),
        ("none", "", set()),
        ("dockerd://of/a/later/version", "of/a/later/version", {"real_tikv"}),
    ],
)
def test_a_cluster_has_the_properties_of_its_kind(text, place, properties):
    choice = parse_cluster(text)
    assert choice.place == place
    assert {name for name, value in vars(choice).items() if value is True} == properties


def test_a_command_line_shortens_numbers_but_not_versions():
    assert SERVERS["version"].words("v9.0.0") == ["--version", "v9.0.0"]
    assert RUN["time-limit"].words(60.0) == ["--time-limit", "60"]
