"""Finds out what the Docker engine of one machine offers to a search."""

import asyncio
from contextlib import closing, suppress
from functools import partial

import msgspec

from quorumquake.cluster.facilities import notes_of
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.images import ensure_images, has_image, run_once
from quorumquake.cluster.tikv.releases import release_of
from quorumquake.cluster.tikv.setup.layout import replicas_of
from quorumquake.cluster.tikv.setup.versions import version_of_tikv
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.cluster.tikv_in_docker.coverage import find_changed_code
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.explore.rounds.catalogue import SORTS, reserved_nemeses
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.deep_run import round_spec
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.ruled_out import describe_ruled_out
from quorumquake.harness.fuzz.lockstep import servers_of
from quorumquake.harness.history.fault_table import DDL_OWNER
from quorumquake.harness.records.changed_code import ChangedCode
from quorumquake.harness.records.diffs import Diff
from quorumquake.harness.run.clusters import offer_of, without_engine
from quorumquake.harness.run.plan import plan_run
from quorumquake.nemesis.network_faults import ZoneLoss
from quorumquake.nemesis.registry import NemesisOption, expand, select, why_unavailable


class EngineSurvey(msgspec.Struct, frozen=True):
    """What the Docker engine of a machine offers to a search.

    Attributes:
        engine: the id of the engine.
        nemeses: the wanted nemeses that work there.
        notes: sentences for the user on the other nemeses, and on the configuration of the stores.
        themes: by the name of each sort, its themes that work there.
        version: the version that its image of TiKV reports.
        changed_code: the executable part of the diff in that image.
    """

    engine: str
    nemeses: tuple[str, ...]
    notes: tuple[str, ...] = ()
    themes: dict[str, tuple[str, ...]] = {}
    version: str = ""
    changed_code: ChangedCode | None = None


def preview_engine(sample: RoundOrder) -> EngineSurvey:
    """Stand in for ``survey_engine`` in a dry run: plan the sample round, but pull no image and run none."""
    notes: list[str] = []
    with without_engine(notes.append):
        spec = round_spec(sample)
        notes += notes_of([plan_run(spec).cluster])
        notes += _possible_nemeses(sample, spec)[1]
    engine_id = ""
    with suppress(EnvironmentFailure), closing(Engine()) as engine:
        engine_id = engine.info.get("ID", "")
    return EngineSurvey(engine_id, (), tuple(notes), version=spec.releases[0])


def survey_engine(sample: RoundOrder, diff: Diff | None = None) -> EngineSurvey:
    """Plan a sample round without starting it, and find out which nemeses this machine's Docker engine supports.

    Raises:
        UsageError: the options do not fit together, or the diff does not fit the build.
        EnvironmentFailure: no engine answers, or the engine lacks a nemesis that the user has named.
    """
    spec = round_spec(sample)
    plan = plan_run(spec)
    assert spec.docker is not None
    with closing(Engine()) as engine:
        engine_id = engine.call_blocking(engine.api.info).get("ID", "")
        version = asyncio.run(_ask_version(engine, spec.docker))
        if against := sample.lockstep.get("against"):
            _, base = servers_of(spec.docker, against)
            image = base.kv_image if ":" in against else f"{base.kv_image}:{base.version}"
            asyncio.run(ensure_images(engine, [image], "name another build in --against"))
    if isinstance(plan.cluster, DockerCluster):
        plan.cluster.setup.version = version
    notes = list(notes_of([plan.cluster]))
    nemeses, lacking = _possible_nemeses(sample, spec)
    notes += lacking
    notes += describe_ruled_out(sample.given, {sort.name: sort.ruled_out_by for sort in SORTS})
    offers = {sort.name: sort.offer(msgspec.structs.replace(sample, version=version), plan, nemeses) for sort in SORTS}
    notes += [note for sort_offer in offers.values() for note in sort_offer.notes]
    themes = {name: sort_offer.themes for name, sort_offer in offers.items() if sort_offer.themes}
    changed_code = diff and find_changed_code(diff, f"{spec.docker.kv_image}:{spec.docker.version}")
    return EngineSurvey(engine_id, nemeses, tuple(notes), themes, version, changed_code)


def _possible_nemeses(sample: RoundOrder, spec: RunSpec) -> tuple[tuple[str, ...], list[str]]:
    """Return the wanted nemeses that work on this machine, and a sentence for each other one."""
    assert spec.docker is not None
    of_labels = (ZoneLoss.kind,) if spec.docker.topology else ()
    of_options = [name for sort in SORTS for name in sort.nemeses_for_all(spec)]
    of_options += [DDL_OWNER] if spec.docker.tidb else []
    wanted = sample.given.get("nemesis", (*usual_nemeses(), *of_labels, *of_options, *reserved_nemeses()))
    offer = offer_of(spec, prepared_for=NemesisOption.of(wanted).beyond_all())
    replicas = replicas_of(spec.docker)
    if "nemesis" in sample.given:
        select(wanted, offer.capabilities, offer.nodes)  # raises if a nemesis is not available
        return expand(wanted, offer.capabilities, offer.nodes, replicas), []
    reasons = {name: why_unavailable(name, offer.capabilities, offer.nodes, replicas) for name in wanted}
    notes = [f"no round has {name}: {reason}" for name, reason in reasons.items() if reason]
    return tuple(name for name in wanted if not reasons[name]), notes


async def _ask_version(engine: Engine, servers: DockerOptions) -> str:
    """Return the version that the image of TiKV reports, or else its tag. The first round reports a broken image."""
    image = f"{servers.kv_image}:{servers.version}"
    with suppress(EnvironmentFailure):
        if release_of(servers.version) is None:  # an image that is pulled by the tag of a release is that release
            await ensure_images(engine, [image], "")
        if await has_image(engine, image):
            return await version_of_tikv(partial(run_once, engine, "survey"), servers)
    return servers.version
