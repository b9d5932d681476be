"""``tally.json`` of every search, and the files of a corpus, which have the rounds of a tally."""

from typing import Final

from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.given_options import cluster_in
from quorumquake.harness.config.public_options import public_command_line
from quorumquake.harness.core.finding import CRASHES, UNKNOWN
from quorumquake.harness.stored.formats import Content, Format, Step, rename
from quorumquake.harness.stored.fuzz import FUZZ_FILE
from quorumquake.harness.stored.sentences import doubts_in, signature_of_crash

# How the signatures up to 0.6.0 begin if a round had too few operations or faults, or a known crash.
_SHORTFALLS: Final = (
    "coverage coverage:",
    "no fault",
    "Unknown: too few programs",
    "Unknown: no step succeeded",
    "Unknown: no fault was verified",
    "Unknown: a known crash ended",
)


def _name_sorts(tally: Content) -> None:
    """Up to 0.4.0, a recipe named no sort."""
    for ended in tally.get("rounds", ()):
        recipe = ended["recipe"]
        themed = "outage" if "outage" in recipe.get("nemeses", ()) else "focused"
        sort = "programs" if recipe["workload"] == "fuzz" else themed if recipe.get("focus") else "guided"
        recipe["sort"] = recipe.get("sort") or sort


def _count_sorts(tally: Content) -> None:
    """Up to 0.4.0, single sorts had fields of their own."""
    tally["themes"] = {"outage": outages} if (outages := tally.get("outages")) else {}
    counts = {
        "bank": tally.get("banks_added", 0),
        "follow-up": sum(map(len, tally.get("follow_ups", {}).values())),
        "outage": tally.get("outages_drawn", 0),
    }
    # The other rounds count as guided, so each of the remaining sorts gets a round soon.
    tally["sorts_drawn"] = counts | {"guided": max(0, tally.get("drawn", 0) - sum(counts.values()))}


def _sign_crashes(tally: Content) -> None:
    """Up to 0.5.0, one panic had several signatures. 0.6.0 kept them, with today's in ``new_signature``."""
    for ended in tally.get("rounds", ()):
        for finding in ended.get("symptoms", ()):
            if finding["name"] in CRASHES:
                finding["new_signature"] = signature_of_crash(finding["summary"], finding["signature"])


def _renew_rounds(tally: Content) -> None:
    """Give the rounds up to 0.6.0 the names of today, and the marks that they lack."""
    for ended in tally.get("rounds", ()):
        rename(ended["recipe"], "focus", "theme")
        rename(ended, "symptoms", "findings")
        for finding in ended.get("findings", ()):
            rename(finding, "new_signature", "signature")
        if ended["number"] == 1:
            ended["is_first_on_machine"] = True
        if ended.get("only_fell_short") is None:
            ended["only_fell_short"] = all(
                finding["name"] == UNKNOWN and finding["signature"].startswith(_SHORTFALLS)
                for finding in ended.get("findings", ())
                if not finding.get("only_reported")
            )


def _name_release(tally: Content) -> None:
    """Up to 0.6.0, a search on new servers did not store the release of TiKV if that was the default."""
    if tally.get("search") != "simulated" and cluster_in({"cluster": NEW_IN_DOCKER, **tally["given"]}).new_servers:
        tally["given"].setdefault("version", "v8.5.4")


def _renew_outcome(tally: Content) -> None:
    """Renew the result in a tally of ``fuzz``. Up to 0.6.0, the commands of a simulated search had credentials."""
    if "result" in tally:
        FUZZ_FILE.upgrade(tally["result"])
    for finding in tally.get("summary", {}).get("findings", ()):
        finding["command"] = public_command_line(finding.get("command", ""))


def _add_doubts(tally: Content) -> None:
    """Up to 0.7.0, only the summary of a finding said why its round was unknown."""
    for ended in tally.get("rounds", ()):
        for finding in ended.get("findings", ()):
            finding.setdefault("doubts", doubts_in(finding["summary"]))


TALLY_FILE: Final = Format(
    "the tally of a search",
    Step(1, _name_sorts),
    Step(2, _count_sorts, unless="sorts_drawn"),
    Step(3, _sign_crashes, unless="has_facts"),
    Step(4, _renew_rounds),
    Step(5, _name_release),
    Step(6, _renew_outcome),
    Step(7, _add_doubts),
    version=7,
)
CORPUS_FILE: Final = Format(
    "a file of a corpus", Step(1, _name_sorts), Step(2, _renew_rounds), Step(3, _add_doubts), version=3
)
