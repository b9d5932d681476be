"""Chooses the tests for a driver's capabilities, runs them, and collects the result."""

import secrets
import select
import socket
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final

from quorumquake.cluster.tikv.clients.driver.protocol import MANDATORY, NO_START_TS
from quorumquake.harness.test_driver.capabilities import CAPABILITIES
from quorumquake.harness.test_driver.dialogue import ContractTest, Dialogue
from quorumquake.harness.test_driver.link import DriverLink
from quorumquake.harness.test_driver.messages import ContractError, Message, RequestFailedError, notation
from quorumquake.harness.test_driver.raw_calls import RAW_CALLS
from quorumquake.harness.test_driver.required import END_OF_INPUT, REQUIRED, WITHOUT_CLUSTER
from quorumquake.reports.test_driver.result import ContractResult, FailedTest

TRANSACTIONS: Final = (*REQUIRED, *CAPABILITIES, END_OF_INPUT)
TESTS: Final = (*WITHOUT_CLUSTER, *TRANSACTIONS, *RAW_CALLS)
OPTIONAL_WORDS: Final = (*dict.fromkeys(word for test in TESTS for word in test.needs), "tls", "keyspace")
_WORDS: Final = {*MANDATORY, NO_START_TS, *OPTIONAL_WORDS}

# Returns whether the cluster certainly serves, and raises an EnvironmentFailure if it certainly does not.
ClusterCheck = Callable[[], Awaitable[bool]]


class ContractSuite:
    """The tests of one driver. They share a process until one fails.

    Args:
        command: starts the driver.
        excluded: the reason for each test or capability that must be left out.
    """

    def __init__(self, command: Sequence[str], excluded: Mapping[str, str]) -> None:
        self.excluded = dict(excluded)
        self.result = ContractResult(prefix=f"qq/driver/{secrets.token_hex(4)}/")
        self._command = command
        self._talk: Dialogue | None = None
        self._attempts = 0

    async def run_without_cluster(self) -> bool:
        """Run the tests whose PD is a socket that never answers. Return whether the driver passed ``hello``."""
        await self.run([ContractTest("hello", self._note_greeting)], {})  # a run, too, first asks without `pd`
        if self.result.failed:
            return False
        with socket.create_server(("127.0.0.1", 0)) as silent:

            async def lazy_connection(talk: Dialogue) -> None:
                has_connected = select.select([silent], [], [], 0)[0]
                talk.require(not has_connected, "`hello` connects to nothing, but this driver connected to PD.")

            tests = (ContractTest("lazy-connection", lazy_connection, is_basic=True), *WITHOUT_CLUSTER)
            await self.run(tests, {"pd": [f"127.0.0.1:{silent.getsockname()[1]}"]})
        return True

    async def run(self, tests: Sequence[ContractTest], settings: Message, serves: ClusterCheck | None = None) -> None:
        """Run the tests on a driver whose ``hello`` request gets the fields in ``settings``.

        Raises:
            EnvironmentFailure: the driver cannot be started, or the cluster has stopped serving.
        """
        blocked = ""
        try:
            for test in tests:
                if lacking := [word for word in test.needs if word not in self.result.can]:
                    if test.name in self.result.can:
                        self.result.left_out[test.name] = f"the test needs {lacking[0]}"
                elif reason := self._why_excluded(test) or blocked:
                    self.result.left_out[test.name] = reason
                elif failed := await self._judge(test, settings, serves):
                    self.result.failed.append(failed)
                    blocked = f"{test.name} must pass first" if test.is_basic else ""
                else:
                    self.result.passed.append(test.name)
        finally:
            self._end_driver()

    async def _note_greeting(self, talk: Dialogue) -> None:
        greeting = talk.greeting
        result = self.result
        result.library = f"{greeting['library']} {greeting.get('library_version', '')}".strip()
        result.can = greeting["can"]
        result.not_claimed = [word for word in OPTIONAL_WORDS if word not in result.can]
        result.left_out |= {word: "not a word of the protocol" for word in result.can if word not in _WORDS}

    def _why_excluded(self, test: ContractTest) -> str:
        return next((self.excluded[name] for name in (test.name, *test.needs) if name in self.excluded), "")

    async def _judge(self, test: ContractTest, settings: Message, serves: ClusterCheck | None) -> FailedTest | None:
        """Run a test. An error of the library counts only if it repeats, and the cluster serves before and after."""
        failed = await self._attempt(test, settings)
        if failed and not failed.proven and serves:
            await serves()
            failed = await self._attempt(test, settings)
        if failed:
            is_cluster_innocent = serves is None or await serves()
            failed.proven = failed.proven or is_cluster_innocent
        return failed

    async def _attempt(self, test: ContractTest, settings: Message) -> FailedTest | None:
        self._attempts += 1
        try:
            if self._talk is None:
                self._talk = Dialogue(DriverLink(self._command))
                await self._talk.greet(settings)
            self._talk.prefix = f"{self.result.prefix}{self._attempts}/".encode()
            await test.run(self._talk)
        except ContractError as error:
            return FailedTest(
                test.name,
                error.rule,
                sent=notation(error.sent) if error.sent else "",
                got=error.got if isinstance(error.got, str) else notation(error.got),
                expected=notation(error.expected) if error.expected else "",
                last_lines=self._end_driver(),
                proven=not isinstance(error, RequestFailedError),
            )
        return None

    def _end_driver(self) -> list[str]:
        talk, self._talk = self._talk, None
        return talk.link.kill() if talk else []
