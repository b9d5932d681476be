from collections.abc import Iterator

import pytest
from playwright.sync_api import Browser, expect

from tests.reports.browser import PATIENCE_MS, launch
from tests.support.needs import need_program

expect.set_options(timeout=PATIENCE_MS)


@pytest.fixture(scope="module")
def browser() -> Iterator[Browser]:
    with launch(need_program("chromium")) as launched:
        yield launched
