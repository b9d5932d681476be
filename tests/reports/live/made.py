"""The real server of the live page, with views and answers that a test makes, and ways to use the page."""

import contextlib
import socket
import time
from collections.abc import Iterator
from concurrent.futures import Future

from msgspec.structs import replace
from playwright.sync_api import Locator, Page

from quorumquake.harness.lab.order_queue import OrderQueue
from quorumquake.harness.live.server import _serving
from quorumquake.harness.live.server_routes import Site
from quorumquake.harness.records.live import Snapshot, View
from quorumquake.harness.records.orders import LOOPBACK, Address, Answer, Form, FormField, LabOrder, Menu

MARKUP = "<img src=x onerror=alert(1)>"
SERVERS = ["pd", "kv"]
MENU = Menu(
    [
        Form(
            "disk-slow",
            "A disk takes few writes.",
            ["kv"],
            lasts=True,
            fields=[FormField("iops", "10", label="Writes")],
        ),
        Form("clock-drift", "Clocks drift.", SERVERS, lasts=True, why_not="start the lab with --nemesis clock"),
        Form("zone-loss", "A zone is lost.", lasts=True, fields=[FormField("zone", "largest")]),
        Form("partition", "Links are cut.", [*SERVERS, "clients"], on_link=True, lasts=True),
        Form("kill", "Processes are killed.", SERVERS, lasts=True),
    ],
    max_rate=500,
)


class MadeLab(OrderQueue):
    """Stands for the board and the run: it shows ``shown``, and gives each order the next of ``answers``.

    Attributes:
        age_s: how old each snapshot is when it is served.
    """

    def __init__(self, *running: Snapshot) -> None:
        super().__init__()
        self.menu = MENU
        self.shown = View(served_at=0, phase="running", running=list(running))
        self.age_s = 0.0
        self.end = Future()
        self.url = ""
        self.orders: list[LabOrder] = []
        self.answers: list[Answer] = []

    def view(self) -> View:
        now = time.time()
        running = [replace(snapshot, written_at=now - self.age_s) for snapshot in self.shown.running]
        return replace(self.shown, served_at=now, running=running)

    def submit(self, order: LabOrder) -> Future[Answer]:
        self.orders.append(order)
        answer = Future[Answer]()
        answer.set_result(self.answers.pop(0) if self.answers else Answer("done", f"Order {len(self.orders)} is done."))
        return answer


@contextlib.contextmanager
def served(*running: Snapshot, is_lab: bool = True) -> Iterator[MadeLab]:
    lab = MadeLab(*running)
    site = Site(lab, lab if is_lab else None)
    with socket.create_server((LOOPBACK, 0)) as listener, _serving(site.app(), listener):
        lab.url = Address(listener.getsockname()[1], site.token).url
        yield lab


def tile(page: Page, name: str) -> Locator:
    return page.locator(f'#x-servers [data-key="{name}"]')


def press(page: Page, name: str) -> None:
    page.get_by_role("button", name=name, exact=True).click()
