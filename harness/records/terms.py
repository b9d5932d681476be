"""The options with which ``check`` judges a run in another way than the run did."""

import msgspec

from quorumquake.harness.core.known import KnownAnomaly


class Terms(msgspec.Struct, frozen=True, omit_defaults=True):
    """What replaces the options of a run. A field with its default keeps the run's own option.

    Attributes:
        models: the consistency models that must hold.
        known: the accepted anomalies.
        shipped: for ``--only-new``, as in ``RunSpec``.
        advisory: values for options such as ``broken-rules``.
    """

    models: tuple[str, ...] = ()
    known: tuple[KnownAnomaly, ...] | None = None
    shipped: dict[str, tuple[str, ...]] | None = None
    advisory: dict[str, str] = {}

    def __or__(self, later: Terms) -> Terms:
        """Merge two sets of terms. A field that ``later`` sets wins."""
        return Terms(
            later.models or self.models,
            self.known if later.known is None else later.known,
            self.shipped if later.shipped is None else later.shipped,
            self.advisory | later.advisory,
        )

    def words(self) -> list[str]:
        """Return the options, without the name of the file of ``--known``."""
        words = [f"--model {','.join(self.models)}"] if self.models else []
        words += [] if self.known is None else ["--known"]
        words += [] if self.shipped is None else ["--only-new"]
        return [*words, *(f"--{name} {how}" for name, how in self.advisory.items())]
