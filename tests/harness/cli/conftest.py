import socket

import pytest


@pytest.fixture
def closed_pd():
    """The address of a port that this test holds, and at which nothing listens."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"pd://127.0.0.1:{held.getsockname()[1]}"
