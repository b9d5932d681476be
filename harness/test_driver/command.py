"""``test-driver``: finds the driver, starts the cluster, and keeps the cluster's failures apart from the driver's."""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.access_check import probe
from quorumquake.cluster.tikv.clients import library
from quorumquake.cluster.tikv.clients.client_go import build
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.pd.api import PdApi, PdError
from quorumquake.cluster.tikv.releases import FAIR_LOCKS_SINCE, MODES_SINCE, lacking
from quorumquake.harness.campaigns.announcements import announce_notes, cluster_words
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.config.command_options import TEST_DRIVER, DriverTestOptions
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.config.library_facts import LibraryFacts
from quorumquake.harness.config.options import ACCESS, RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError, require_names
from quorumquake.harness.run.clusters import make_cluster
from quorumquake.harness.run.marks import marking_keys
from quorumquake.harness.run.servers import fields_of_run
from quorumquake.harness.system.aio import run_in_real_time
from quorumquake.harness.system.signals import StopRequest
from quorumquake.harness.test_driver.dialogue import ContractTest
from quorumquake.harness.test_driver.raw_calls import RAW_CALLS
from quorumquake.harness.test_driver.suite import TESTS, TRANSACTIONS, ContractSuite
from quorumquake.reports.document.publish import publish
from quorumquake.reports.terminal.console import say
from quorumquake.reports.test_driver.views import contract_document

_SINCE: Final = frozendict({**MODES_SINCE, "fair": FAIR_LOCKS_SINCE})  # the first release of TiKV with each capability


def try_driver(typed: Mapping[str, Any]) -> ExitCode:
    """Test the driver that the ``typed`` options name; print the result and return the exit code.

    Raises:
        UsageError: the options name no driver or no real TiKV, or the cluster needs what the driver lacks.
        EnvironmentFailure: the driver cannot be built or started.
    """
    options = DriverTestOptions(**fields_of(TEST_DRIVER, typed))
    require_names("test", options.without, [test.name for test in TESTS])
    given: dict[str, Any] = {"cluster": "docker", "client": "", "nemesis": (), **typed}
    if parse_cluster(given["cluster"]).kind not in ("docker", "pd", "unknown"):
        raise UsageError("test-driver needs a real TiKV: give --cluster docker or --cluster pd://HOST:PORT")
    spec = RunSpec(workload="raw" if options.raw else "test-driver", **fields_of_run(given, {}))
    if spec.raw_cluster and not (options.raw or spec.keyspace):
        raise UsageError("raw keys and transactions must not share a cluster: with --raw-cluster, add --raw")

    suite = ContractSuite(_driver_command(spec), _excluded(spec, options))
    result = suite.result
    if run_in_real_time(suite.run_without_cluster()):
        facts = LibraryFacts(result.library, can=tuple(result.can))
        library.require_access(facts, Access.of(spec))
        if options.raw and "raw-get" not in facts.can:
            raise UsageError(f"--raw needs `raw-get`, which the driver of {facts.title} lacks")
        try:
            result.tested = cluster_words([spec])
            tests = _TestsOnCluster(suite, replace(spec, library=facts))
            tests.cluster.run(tests.carry_out())
        except EnvironmentFailure as failure:
            result.failure = str(failure)
    result.conclude()
    return publish(contract_document(result), json=result if typed.get("format") == "json" else None)


def _driver_command(spec: RunSpec) -> Sequence[str]:
    if spec.driver and not (spec.client or spec.client_source):
        return shlex.split(spec.driver)  # ``find_driver`` would refuse a wrong `hello`, which is one of the tests
    if spec.driver or spec.client_source or spec.client == library.CLIENT_RUST:
        return library.find_driver(spec.client, spec.driver, spec.client_source, say).command
    if spec.client == library.CLIENT_GO:
        return [str(build.build_program(say))]
    raise UsageError("name the driver to test: give --driver COMMAND, --client or --client-source DIR")


def _excluded(spec: RunSpec, options: DriverTestOptions) -> dict[str, str]:
    """Return the reason for each test that the options exclude."""
    excluded = dict.fromkeys(options.without, "--without")
    if options.raw:
        return {test.name: "omit --raw" for test in TRANSACTIONS} | excluded
    if spec.docker is None and not spec.keyspace:  # on API version 1, raw keys and transactions must not be mixed
        return {test.name: "give --raw, on a cluster for raw keys" for test in RAW_CALLS} | excluded
    return excluded


class _TestsOnCluster:
    """The tests that need a cluster. The pinned client-go shows whether that cluster serves."""

    def __init__(self, suite: ContractSuite, spec: RunSpec) -> None:
        self.cluster = make_cluster(spec)
        self._suite, self._spec = suite, spec
        self._access = Access.of(spec)
        self._reference: GoStores | None = None

    async def carry_out(self) -> None:
        """Start the cluster, run the tests, and stop it. Raise an EnvironmentFailure if it does not serve."""
        announce_notes([self.cluster])
        try:
            await self.cluster.start([], say)
            await self._serves()
            too_new = lacking(self.cluster.describe(), _SINCE, _SINCE)
            self._suite.excluded |= dict.fromkeys(too_new, "this TiKV is too old")
            self._note_unused_access()
            await self._run_tests(TRANSACTIONS)
            await self._resolve_left_locks()
            await self._run_tests(RAW_CALLS, raw=True)
        finally:
            with StopRequest(patient=True).on_signals():
                if self._reference:
                    await self._reference.close()
                await self.cluster.stop()

    async def _run_tests(self, tests: Sequence[ContractTest], **settings: Any) -> None:
        settings["pd"] = list(self.cluster.pd_addresses)
        settings |= {name: getattr(self._access, name) for name in ACCESS}
        # The marks need client-go, and lie among keys of the same kind.
        will_write = self._reference and any(test.name not in self._suite.excluded for test in tests)
        prefix = self._suite.result.prefix.encode() if will_write else b""
        async with marking_keys(self._spec, self.cluster, prefix, say, raw=settings.get("raw", False)):
            await self._suite.run(tests, settings, self._serves)

    def _note_unused_access(self) -> None:
        result = self._suite.result
        for word, is_used in (("tls", self._access.cacert), ("keyspace", self._access.keyspace)):
            if word in result.can and not is_used:
                result.left_out[word] = "not used with this cluster"

    async def _serves(self) -> bool:
        """Return whether client-go has read a key; False without client-go. Raise an EnvironmentFailure if it fails."""
        addresses = self.cluster.pd_addresses
        try:
            async with PdApi(addresses, access=self._access) as api:
                await api.stores()
        except PdError as error:
            raise EnvironmentFailure(f"cannot ask PD for its stores ({error}): check --cluster") from None
        if self._reference is None:
            if not build.is_available():
                return False
            build.build_program(say)
            self._reference = GoStores(addresses, access=self._access)
        await probe(self._reference.open(), addresses)
        return True

    async def _resolve_left_locks(self) -> None:
        """Resolve the locks of cancelled commits and killed drivers, because no reader will ever meet them."""
        if self._reference is None or self._access.raw:
            return
        if warning := await self._reference.open().resolve_left_locks(self._suite.result.prefix):
            say(warning)
