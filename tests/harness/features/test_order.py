"""The order of the features follows from what they declare, and not from the catalogue."""

import random
from graphlib import CycleError

import pytest

from quorumquake.harness.feature import Feature, Stage, in_order
from quorumquake.harness.features.catalogue import FEATURES


@pytest.mark.parametrize("seed", range(5))
def test_any_shuffle_of_the_catalogue_gives_the_same_order(seed):
    assert in_order(random.Random(seed).sample(FEATURES, len(FEATURES))) == FEATURES


@pytest.mark.parametrize(
    "chain",
    [
        "Watching LeakWatch ColdKeys",  # each ends after the next
        "Drill Extension WindDown Epochs Deep ColdKeys Stalls FeedWatch FailFast GiveUp",  # they wrap the phases
        "Deep Backups FeedWatch LongValues SafeTsReads",  # they wrap the stores
        "Stalls MvccEvidence Backups FeedWatch MessageRecording",  # each passes the safe point on
        "StormRanges Deep PaymentRate",  # later defaults count
        "ClientLibrary ExitWatch LibraryBlame BrokenRules Crowding Known",  # each judges the verdicts before it
    ],
)
def test_the_order_does_not_rest_on_the_names(chain):
    """The new names sort against the present order, so only a declaration can keep it."""
    renamed = {
        type(f"{len(FEATURES) - position:03}", (feature,), {}): feature.__name__
        for position, feature in enumerate(FEATURES)
    }
    names = [renamed[feature] for feature in in_order(renamed)]
    assert [name for name in names if name in chain.split()] == chain.split()


class Service:
    pass


class Asker(Feature):
    after = (Service,)


def test_a_feature_follows_the_provider_of_a_service_and_needs_none():
    class Provider(Feature, Service):
        pass

    assert in_order([Asker, Provider]) == [Provider, Asker]
    assert in_order([Asker]) == [Asker]


def test_a_provider_in_a_later_stage_is_refused():
    class Late(Feature, Service):
        stage = Stage.LAST_WORD

    with pytest.raises(CycleError):
        in_order([Asker, Late])
