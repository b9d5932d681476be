"""``fuzz.json``, which the tally of ``fuzz`` also contains."""

from typing import Final

from quorumquake.harness.core.finding import CRASHES
from quorumquake.harness.stored import sentences
from quorumquake.harness.stored.formats import Content, Format, Step


def _add_facts(result: Content) -> None:
    """Releases up to 0.5.0 stored only the sentence of a crash or a hang."""
    result["crash_facts"] = [sentences.facts_of_loose_crash(crash) for crash in result.get("crashes", ())]
    for finding in result.get("findings", ()):
        violation = finding["violation"]
        if violation["rule"] in CRASHES:
            violation["facts"] = sentences.facts_of_crash("", violation["explanation"])
        elif facts := sentences.facts_of_hang(violation["rule"], violation["explanation"]):
            violation["facts"] = facts


def _mark_missing_prewrites(result: Content) -> None:
    """0.6.0 marked a commit without a prewrite by the name that this violation had before."""
    for finding in result.get("findings", ()):
        finding["violation"]["lacks_prewrite"] = bool(finding["violation"].pop("former_rule", ""))


FUZZ_FILE: Final = Format(
    "the result of fuzz", Step(1, _add_facts, unless="has_facts"), Step(2, _mark_missing_prewrites), version=3
)
