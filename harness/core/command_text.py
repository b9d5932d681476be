"""Commands that quorumquake prints for the user to copy."""

import shlex


def command_text(*words: object) -> str:
    """Return the command ``quorumquake`` with these arguments, each quoted for a shell."""
    return shlex.join(["quorumquake", *map(str, words)])
