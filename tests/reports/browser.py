"""Opens reports in Chromium. A test fails on any error in the console, broken policy or request of the page."""

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, ConsoleMessage, Page, Request, sync_playwright

PATIENCE_MS = 120_000  # for each condition, on a busy machine
_WATCH_POLICY = "addEventListener('securitypolicyviolation', event => console.error(event.violatedDirective))"


@contextlib.contextmanager
def launch(chromium: str) -> Iterator[Browser]:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=chromium, args=["--disable-gpu"], timeout=PATIENCE_MS)
        yield browser
        browser.close()


@contextlib.contextmanager
def visit(browser: Browser, address: Path | str, **device: Any) -> Iterator[Page]:
    """Open a file in a window of its own; ``device`` has options of Playwright, such as ``viewport``.

    A served page may ask its own server, and such a request may fail.
    """
    address = address.as_uri() if isinstance(address, Path) else address
    own, is_served = address.split("#")[0], address.startswith("http:")
    problems: list[str] = []

    def on_console(message: ConsoleMessage) -> None:
        if message.type == "error" and not (is_served and message.text.startswith("Failed to load resource")):
            problems.append(message.text)

    def on_request(sent: Request) -> None:
        if not (sent.url.startswith(own) if is_served else sent.url.split("#")[0] == own):
            problems.append(sent.url)

    device = {"viewport": {"width": 1200, "height": 900}, "offline": not is_served, **device}
    with browser.new_context(**device) as context:
        context.set_default_timeout(PATIENCE_MS)
        context.add_init_script(_WATCH_POLICY)
        page = context.new_page()
        page.on("console", on_console)
        page.on("pageerror", lambda error: problems.append(str(error)))
        page.on("dialog", lambda dialog: (problems.append(dialog.message), dialog.dismiss()))
        page.on("request", on_request)
        try:
            page.goto(address)
            yield page
        finally:
            assert not problems, problems


def settle(page: Page) -> None:
    """Wait until the timeline and the address show the last change."""
    page.wait_for_selector("#interactive-timeline[aria-busy=false]", state="attached")
