"""The line of ``doctor`` on the known bugs of the release that a run would test."""

import asyncio
import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.images import architecture_of, run_once
from quorumquake.cluster.hosts.docker.objects import new_name
from quorumquake.cluster.tikv.setup.layout import PROGRAMS
from quorumquake.cluster.tikv.setup.versions import ProgramVersion
from quorumquake.harness.cli.doctor.diagnosis import Diagnosis, Note
from quorumquake.harness.config.image_names import split_image
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.records.release_bugs import Build, Server
from quorumquake.harness.records.shipped import numbers_of
from quorumquake.reports.words.release_bugs import KNOWN_BUGS, build_in, described_builds, named_bugs_line


def bugs_of_cluster(facts: Mapping[str, Any]) -> Iterator[Diagnosis]:
    """Yield the line on the known bugs of a running cluster, if PD has reported its version."""
    if builds := described_builds(facts):
        yield Note(KNOWN_BUGS, "ok", named_bugs_line(builds))


def bugs_of_images(images: Mapping[Server, str]) -> Diagnosis:
    """Return the line on the known bugs of these images. If the engine cannot run an image, its tag is the version."""
    reported = dict.fromkeys(images, ProgramVersion())
    with contextlib.suppress(EnvironmentFailure), contextlib.closing(Engine()) as engine:
        for component, image in images.items():
            with contextlib.suppress(EnvironmentFailure):
                if architecture_of(engine, image) is not None:
                    command = [PROGRAMS[component.lower()], "-V"]
                    output = asyncio.run(run_once(engine, new_name(), image, command))
                    reported[component] = ProgramVersion.parse(output)
    return Note(
        KNOWN_BUGS, "ok", named_bugs_line([_build_in(server, images[server], reported[server]) for server in images])
    )


def _build_in(component: Server, image: str, reported: ProgramVersion) -> Build:
    tag = split_image(image)[1]
    version = reported.release or (tag if numbers_of(tag) else "")
    return build_in(component, version, [reported.commit] if reported.commit else [], image)
