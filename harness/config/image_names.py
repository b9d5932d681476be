"""The types of the options that name images. The harness joins a name and a tag, so neither may contain the other."""

import os
import re
from functools import partial
from typing import Any, Final

from quorumquake.harness.config.option_types import OptionType
from quorumquake.harness.core.errors import UsageError

TAG: Final = re.compile(r"\w[\w.-]{0,127}(?:@sha256:[0-9a-f]+)?", re.ASCII)
LOCAL_TAG: Final = "local-"  # begins the tag of an image that we have made of a binary


def split_image(image: str) -> tuple[str, str]:
    """Return the name and the tag of an image, without its digest. The port of a registry is no tag."""
    reference = image.partition("@")[0]
    name, colon, tag = reference.rpartition(":")
    return (name, tag) if colon and "/" not in tag else (reference, "")


def _image(option: str, value: Any) -> str:
    image = os.fspath(value)
    name, tag = split_image(image)
    if not name:
        raise ValueError
    if image in (name, f"{name}@sha256"):  # in the second form, --version is a digest
        return image
    if "@" in image:
        raise UsageError(
            f"--{option} takes no digest: give that image a tag with `docker tag`, and name it in --version"
        )
    raise UsageError(f"--{option} takes no tag: write --{option} {name} --version {tag or 'TAG'}")


def _tag(option: str, may_be_empty: bool, value: Any) -> str:
    text = os.fspath(value)
    if TAG.fullmatch(text) or (may_be_empty and not text):
        return text
    name, tag = split_image(text)
    if not name or not TAG.fullmatch(tag):
        raise ValueError
    role = "pd" if name.rpartition("/")[2] == "pd" else "kv"
    raise UsageError(f"--{option} takes only a tag: write --{role}-image {name} --{option} {tag}")


def is_binary(build: str) -> bool:
    """Return whether a value of ``--against`` is the path of a file. It needs a slash, because a tag has none."""
    return "/" in build and not split_image(build)[1] and os.path.isfile(build)  # noqa: PTH113 (it never raises)


def _build(value: Any) -> str:
    text = os.fspath(value)
    if is_binary(text):
        return text
    name, tag = split_image(text)
    if "@" in text or not (TAG.fullmatch(text) or not text or (name and TAG.fullmatch(tag))):
        raise ValueError
    return text


BUILD: Final = OptionType(
    "TAG|IMAGE:TAG|FILE", "a tag such as v8.1.2, an image of TiKV with its tag, or a file such as ./tikv-server", _build
)


def image_name(option: str) -> OptionType:
    """Return the type of the option with this name, which takes the name of an image without a tag."""
    return OptionType("IMAGE", "the name of an image, such as pingcap/tikv", partial(_image, option))


def image_tag(option: str, *, may_be_empty: bool = False) -> OptionType:
    """Return the type of the option with this name, which takes the tag of images."""
    return OptionType("TAG", "the tag of an image, such as v8.5.8", partial(_tag, option, may_be_empty))
