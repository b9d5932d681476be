"""The image for helper containers that cannot borrow the programs of this machine."""

from __future__ import annotations

import hashlib
import io
import os
import sys
from pathlib import Path
from typing import Final

import docker.errors

from quorumquake.cluster.hosts.docker.engine import Engine, explanation
from quorumquake.harness.core.errors import EnvironmentFailure

VARIABLE: Final = "QUORUMQUAKE_HELPER_IMAGE"
DOCKERFILE: Final = Path(__file__).with_name("helper.Dockerfile")
_BUILD_S: Final = 600  # without any output


def ensure_helper_image(engine: Engine) -> str:
    """Return the name of an image with bash, coreutils, curl, iproute2, iptables and python3. Blocks.

    That is the image that ``QUORUMQUAKE_HELPER_IMAGE`` names, which is pulled if it is missing. Without the variable,
    the engine builds ``helper.Dockerfile`` once.

    Raises:
        EnvironmentFailure: it cannot be pulled or built.
    """
    recipe, own = DOCKERFILE.read_bytes(), os.environ.get(VARIABLE)
    image = own or f"quorumquake/helper:{hashlib.sha256(recipe).hexdigest()[:12]}"
    if _exists(engine, image):
        return image
    sys.stderr.write(f"{'pulling' if own else 'building'} the image {image}, only this once ...\n")
    reason = engine.call_blocking(_obtain, engine, image, None if own else recipe)
    if _exists(engine, image):
        return image
    if own:
        raise EnvironmentFailure(f"the image {own} is missing and cannot be pulled ({reason}): correct {VARIABLE}")
    raise EnvironmentFailure(
        f"the engine cannot build the image for helper containers ({reason}): "
        f"build {DOCKERFILE} elsewhere, and set {VARIABLE} to that image"
    )


def _exists(engine: Engine, image: str) -> bool:
    try:
        engine.call_blocking(engine.api.inspect_image, image)
    except docker.errors.NotFound:
        return False
    return True


def _obtain(engine: Engine, image: str, recipe: bytes | None) -> str:
    """Build the image, or pull it if there is no recipe; return the engine's complaint."""
    api = engine.api
    try:
        if recipe is None:
            steps = api.pull(image, stream=True, decode=True)
        else:
            steps = api.build(
                fileobj=io.BytesIO(recipe), tag=image, rm=True, forcerm=True, decode=True, timeout=_BUILD_S
            )
        complaints = [step["errorDetail"].get("message", "") for step in steps if "errorDetail" in step]
    except docker.errors.APIError as error:
        return explanation(error)
    return " ".join(" ".join(complaints).split())
