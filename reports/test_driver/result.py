"""The result of ``test-driver``, as in its JSON."""

import msgspec

from quorumquake.harness.core.errors import ExitCode, worst_code


class FailedTest(msgspec.Struct):
    """A test that a driver failed. The messages are in the notation of the protocol's page.

    Attributes:
        test: the test's name.
        rule: the rule that was broken.
        sent: the request; empty if none is to blame.
        got: the reply, or what happened instead.
        expected: the fields that the reply should have had, if they are known.
        last_lines: the end of the driver's standard error.
        proven: False if the cluster may be the cause.
    """

    test: str
    rule: str
    sent: str
    got: str
    expected: str
    last_lines: list[str]
    proven: bool


class ContractResult(msgspec.Struct):
    """What the tests of a driver found.

    Attributes:
        library: the name and version of the client library, as the driver reports them.
        can: the capabilities that the driver claims.
        not_claimed: the other capabilities of the protocol.
        prefix: begins each key that was read or written.
        passed: the names of the tests that passed.
        failed: the tests that failed.
        left_out: the reason for each test or claimed capability that was not tried.
        failure: why the cluster ended the tests early.
        exit_code: the exit code of the command.
        tested: the cluster in words; empty if the tests did not get that far.
    """

    library: str = ""
    can: list[str] = []
    not_claimed: list[str] = []
    prefix: str = ""
    passed: list[str] = []
    failed: list[FailedTest] = []
    left_out: dict[str, str] = {}
    failure: str = ""
    exit_code: ExitCode = ExitCode.UNKNOWN
    tested: str = ""

    def conclude(self) -> None:
        """Set the exit code."""
        codes = [ExitCode.ANOMALY if test.proven else ExitCode.UNKNOWN for test in self.failed]
        self.exit_code = worst_code([*codes, ExitCode.ENVIRONMENT if self.failure else ExitCode.VALID])
