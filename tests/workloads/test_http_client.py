"""What a client of a payment service concludes from answers, one after the other."""

import itertools
import json

import pytest

from quorumquake.cluster.http.service import NoAnswer, Response
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.run.live import DEADLINE_NS
from quorumquake.workloads.parts.http_client import HttpClient
from quorumquake.workloads.parts.http_mapping import read_mapping

MAPPING = """
accounts = ["anna", "ben"]
timeout_s = 1
[transfer]
request = "POST /payments"
headers = {key = "{key}"}
[read]
request = "GET /accounts"
balances = "@"
"""
STATUS = """
[status]
request = "GET /payments/{id}"
id = "payment.id"
state = "state"
done = ["settled", 3]
declined = ["failed"]
"""
LOST, UNREACHABLE = "lost", "unreachable"
VALUE = {"from": "anna", "to": "ben", "amount": 1, "key": "a/1"}


class Script:
    """A connection to a service that gives the answers of a list, and repeats the last one."""

    def __init__(self, clock, answers):
        self.clock = clock
        self.asked = []
        self._answers = itertools.chain(answers, itertools.repeat(answers[-1]))

    async def send(self, request):
        self.asked.append(f"{request.method} {request.path}")
        answer = next(self._answers)
        if answer == LOST:
            await self.clock.sleep_until(self.clock.now() + 10**12)
        if answer == UNREACHABLE:
            raise NoAnswer("connection-refused", definite=True)
        status, content = answer if isinstance(answer, tuple) else (answer, {"payment": {"id": 7}})
        return Response(status, json.dumps(content).encode())


def client_of(answers, mapping):
    loop = VirtualLoop()
    script, pending = Script(loop, answers), {}
    return loop, script, pending, HttpClient(script, read_mapping(mapping), pending)


def transfer(*answers, mapping=MAPPING):
    """Return the completion of a transfer, the number of its requests, and what is pending after it."""
    loop, script, pending, client = client_of(answers, mapping)
    done = loop.run_until_complete(client.invoke(Op(0, 0, 0, "invoke", "transfer", VALUE)))
    assert loop.now() < DEADLINE_NS
    return done, len(script.asked), pending


@pytest.mark.parametrize("status", [409, 425])
def test_a_key_is_repeated_while_its_lost_request_may_be_running(status):
    done, requests, _ = transfer(LOST, status, status, status, status, 201)
    assert (done.type, requests) == ("ok", 6)
    assert transfer(LOST, status, 422)[0].type == "fail"
    assert transfer(LOST, status)[0].type == "info"
    assert transfer(500, status)[0].type == "info"


@pytest.mark.parametrize("status", [409, 425])
def test_the_same_status_is_a_refusal_if_no_request_was_lost(status):
    assert [(done.type, requests) for done, requests, _ in (transfer(status), transfer(UNREACHABLE, status))] == [
        ("fail", 1),
        ("fail", 2),
    ]


def test_the_mapping_can_give_a_status_another_meaning():
    def outcome(line, *answers):
        return transfer(*answers, mapping=MAPPING.replace("headers", f"{line}\nheaders"))[0].type

    assert outcome("final = [409]", LOST, 409) == "fail"
    assert outcome("done = [409]", LOST, 409) == "ok"
    assert outcome("retry = [422]", 422, 201) == "ok"
    assert outcome("final = [503]", 503) == "fail"


def test_a_slow_service_does_not_outlast_the_operation():
    done, requests, _ = transfer(LOST, mapping=MAPPING.replace("timeout_s = 1", "timeout_s = 6"))
    assert (done.type, requests) == ("info", 2)
    assert [status for _, _, status, _ in done.ext["requests"]] == [0, 0]


@pytest.mark.parametrize(("state", "outcome"), [("settled", "ok"), (3, "ok"), ("failed", "fail")])
@pytest.mark.parametrize("status", [200, 202])
def test_the_outcome_of_an_accepted_transfer_is_asked_for(status, state, outcome):
    answers = (status, (200, {"state": "new"}), LOST, 404, (200, {"state": state}))
    done, requests, pending = transfer(*answers, mapping=MAPPING + STATUS)
    assert (done.type, done.ext["state"], requests, pending) == (outcome, state, 5, {})
    assert done.ext["requests"][1][3] == "GET /payments/7"


def test_a_transfer_without_an_outcome_is_pending():
    done, _, pending = transfer(202, (200, {"state": "new"}), mapping=MAPPING + STATUS)
    assert (done.type, done.error[0]) == ("info", "pending")
    assert "returns the state 'new', neither in done nor in declined" in done.error[1]
    assert pending == {"a/1": {**VALUE, "id": 7}}


def test_no_question_follows_a_status_that_means_done():
    done, requests, _ = transfer(202, mapping=MAPPING.replace("headers", "done = [202]\nheaders") + STATUS)
    assert (done.type, requests) == ("ok", 1)


@pytest.mark.parametrize(
    ("step", "answers", "error"),
    [
        ("transfer", [LOST, 409, 201], None),
        ("transfer", [409], UsageError),
        ("transfer", [LOST, 409], EnvironmentFailure),
        ("setup", [LOST, 409], None),
        ("setup", [409], UsageError),
    ],
)
def test_the_set_up_knows_the_answers_to_repeated_requests(step, answers, error):
    loop, _, _, client = client_of(answers, MAPPING)
    request = read_mapping(MAPPING).transfer.fill(VALUE, {})
    if error:
        with pytest.raises(error, match="POST /payments was answered with 409"):
            loop.run_until_complete(client.ask_until_done(step, request))
    else:
        assert loop.run_until_complete(client.ask_until_done(step, request)).status in (201, 409)


def test_the_set_up_finds_a_state_that_the_mapping_does_not_name():
    loop, _, _, client = client_of([(200, {"state": "SETTLED"})], MAPPING + STATUS)
    with pytest.raises(UsageError, match=r"\[status\] of the mapping: GET /payments/7 returns the state 'SETTLED'"):
        loop.run_until_complete(client.await_outcome(VALUE, Response(202, b'{"payment": {"id": 7}}')))
    with pytest.raises(UsageError, match=r"has no id at .payment.id., only"):
        loop.run_until_complete(client.await_outcome(VALUE, Response(202, b"{}")))


def test_values_in_a_path_are_encoded():
    service = read_mapping(MAPPING.replace("POST /payments", "POST /{from}/to?name={to}&key={key}"))
    request = service.transfer.fill({**VALUE, "from": "50% Müller?", "to": "R&D #1 + 2"}, {"Key": "another"})
    assert request.path == "/50%25%20M%C3%BCller%3F/to?name=R%26D%20%231%20%2B%202&key=a/1"
    assert request.headers == {"key": "a/1"}
