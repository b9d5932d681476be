"""The verdict on one promise of a payment system, as in the JSON of ``guarantees``."""

from typing import Final

import msgspec

from quorumquake.harness.core.text import upper_first

NOT_APPLICABLE: Final = "not applicable"
NOT_TESTED: Final = "not tested"  # its fault did not happen, or the user named a promise that is not applicable
WITHOUT_FAULTS: Final = ", without faults"


class GuaranteeRow(msgspec.Struct):
    """A promise and what the tests have shown.

    Attributes:
        name: its name in ``--only``.
        attempt: what clients did, besides the faults.
        broken: what would break the promise.
        verdict: ``holds``, ``broken``, ``unknown``, ``not tested`` or ``not applicable``.
        reason: the reason for the verdict, in a sentence or two.
        faults: how many faults of each kind were verified.
        runs: the run folders, relative to the folder of the page.
        known: the bug reports that explain accepted anomalies.
        fault_words: the faults in words, with those that the workload caused itself; empty if there were none.
        assumed: what the valid runs assume or leave unchecked.
        tested: the cluster, in words. ``versions`` has the versions that real servers have reported.
    """

    name: str
    promise: str
    attempt: str
    broken: str
    verdict: str = "unknown"
    reason: str = ""
    faults: dict[str, int] = {}
    runs: list[str] = []
    known: str = ""
    fault_words: str = ""
    assumed: list[str] = []
    tested: str = ""
    versions: str = ""

    @property
    def shown_verdict(self) -> str:
        """The verdict for the table, with a remark if the promise held without any fault."""
        return self.verdict + (WITHOUT_FAULTS if self.verdict == "holds" and not self.fault_words else "")

    @property
    def shown_reason(self) -> str:
        """The reason for the table. For a promise that holds, the caveats take its place."""
        if self.verdict != "holds":
            return self.reason
        calm = "The cluster itself had no faults." if self.fault_words and not self.faults else ""
        known = f"Apart from what is known: {self.known}." if self.known else ""
        assumed = (f"{upper_first(phrase)}." for phrase in self.assumed)
        return " ".join(filter(None, (calm, *assumed, known)))

    @property
    def shown_faults(self) -> str:
        """The faults in words, or that there were none."""
        return self.fault_words or (
            "nothing" if self.verdict in (NOT_APPLICABLE, NOT_TESTED) and not self.runs else "no faults"
        )
