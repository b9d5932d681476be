"""The table of models, in the report and in words."""

import re

import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.models import EVENTUAL, LINEARIZABLE, OF_REGISTERS, SERIALIZABLE, TRANSACTIONAL, stronger
from quorumquake.harness.history.history import History
from quorumquake.reports.run.file_document import file_text
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.model_table import boundary_words, sql_levels, transaction_rows
from tests.reports import made

SI = "strong-snapshot-isolation"


@pytest.fixture(scope="module")
def history():
    return History.from_ops(made.bank_run(2).ops(), BANK_ENCODER)


def page(history, **changes):
    return made.page(made.results(**changes), history)


def cells(text):
    """Of each cell: model, classes, and the words before its name."""
    found = re.findall(r'<td class="([^"]*)">(.*?)<br><span class="name">([^<]*)</span></td>', text, flags=re.DOTALL)
    return {model: (classes.split(), re.sub(r"<[^>]*>", "", words)) for classes, words, model in found}


def broken_from(*weakest):
    broken = {model for weak in weakest for model in stronger(weak)}
    return {model: model not in broken for model in TRANSACTIONAL}


def test_every_cell_has_the_state_of_its_model(history):
    models = broken_from("snapshot-isolation", "strong-read-committed") | {"read-committed": "unknown"}
    found = cells(page(history, models=models, asked=["strict-serializable"]))
    assert set(found) == set(TRANSACTIONAL)
    for model, (classes, words) in found.items():
        state = {True: "holds", False: "broken", "unknown": "unknown"}[models[model]]
        assert state in classes
        assert state in words
        assert ("asked" in classes) is ("asked for" in words) is (model == "strict-serializable")


def test_the_grid_has_the_strongest_models_above_and_to_the_right(history):
    order = list(cells(page(history, models=broken_from(SERIALIZABLE))))
    assert order[:3] == ["serializable", "strong-session-serializable", "strict-serializable"]
    assert order[-1] == "strong-read-uncommitted"


def test_a_model_beyond_the_claim_is_not_called_broken(history):
    text = page(history, models=broken_from(SERIALIZABLE), claim="strong-snapshot-isolation", asked=[])
    assert cells(text)[SERIALIZABLE] == (["not-guaranteed"], "not guaranteed")
    assert "broken" not in text.partition('id="promise"')[2].partition("</section>")[0]


def test_undecided_models_are_marked(history):
    classes, words = cells(page(history, models={SERIALIZABLE: False}))["snapshot-isolation"]
    assert classes == ["not-decided"]
    assert words == "not decided"


def test_models_of_registers_are_a_list(history):
    models = dict.fromkeys(OF_REGISTERS, True) | {LINEARIZABLE: False, "sequential": "unknown"}
    text = page(history, models=models, claim=LINEARIZABLE)
    found = cells(text)
    assert list(found) == list(OF_REGISTERS)[::-1]
    assert found[LINEARIZABLE][0] == ["broken"]
    assert found["sequential"][0] == ["unknown"]
    assert "A process sees its own writes." in text
    assert "in real time" not in text


@pytest.mark.long
@pytest.mark.parametrize("models", [{}, {"a-model-of-tomorrow": True}])
def test_without_models_there_is_no_section(history, models):
    assert 'class="models' not in page(history, models=models)


def test_the_summary_names_the_strongest_and_weakest_models():
    assert boundary_words(broken_from("snapshot-isolation")) == {
        "holds": "strong-transactional-causal, so also the 10 models that it includes",
        "broken": "snapshot-isolation, so also the 5 models that include it",
    }
    assert boundary_words({"monotonic-reads": False, "read-your-writes": False, "causal": "unknown"}) == {
        "broken": "monotonic-reads and read-your-writes",
        "unknown": "causal",
    }
    assert boundary_words(dict.fromkeys(OF_REGISTERS, "unknown")) == {"unknown": "8 models"}
    assert boundary_words({}) == {}


def test_models_that_cannot_be_compared_do_not_read_like_a_contradiction():
    models = dict.fromkeys(OF_REGISTERS, True) | {LINEARIZABLE: False, EVENTUAL: False}
    assert boundary_words(models) == {
        "holds": "sequential, so also the 5 models that it includes",
        "broken": "eventual, so also linearizable",
    }


def test_a_model_that_was_not_promised_is_not_called_broken(history):
    results = made.results(valid=True, models=broken_from(SERIALIZABLE), claim=SI, asked=[SI], workload="append")
    text = made.details(results, overview(history))
    assert "allowed:    serializable was not guaranteed, and does not hold" in text
    assert "broken" not in text
    assert {cell.state for cell in transaction_rows(results.models, [SI])[0][1]} == {"not guaranteed"}


def test_a_broken_promise_is_still_called_broken():
    words = boundary_words(broken_from(SERIALIZABLE, SI), [SI])
    assert words["broken"] == f"{SI}, so also strict-serializable"
    assert words["allowed"].startswith("serializable was not guaranteed")


def test_sql_has_its_own_names(history):
    models = broken_from(SERIALIZABLE)
    assert sql_levels(models) == {
        "read uncommitted": True,
        "read committed": True,
        "repeatable read": True,
        "serializable": False,
    }
    assert sql_levels(dict.fromkeys(OF_REGISTERS, True)) == {}
    assert "SQL: repeatable read" in page(history, models=models)


def test_the_table_is_printed_as_text():
    def as_text(models):
        return file_text("a.edn", made.results(models=models)).split("\n\n")[1].splitlines()

    lines = as_text(broken_from(SERIALIZABLE))
    assert lines[0].split("  ")[0] == "model"
    assert lines[1].split() == ["serializable", "broken", "broken", "broken", "serializable"]
    assert lines[2].split() == ["snapshot-isolation", "holds", "holds", "holds", "repeatable", "read"]
    assert lines[3].split() == ["transactional-causal", "holds", "holds"]
    assert max(map(len, lines)) <= 80
    assert as_text({LINEARIZABLE: False, "eventual": True})[1:] == ["linearizable  broken", "eventual      holds"]
    assert not as_text({})[0].startswith("model")
