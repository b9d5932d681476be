"""The story of an anomaly in an episode: the statements of its transaction, among the states of the jobs."""

from typing import Final

from quorumquake.checkers.incidents.gist import first_clause
from quorumquake.checkers.schema.episodes import Episode, read_episodes
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.faults import faults_of, in_force
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.schema.entries import SCHEMA_RECORD, Read, Statement, Write
from quorumquake.reports.story.faults import split_faults
from quorumquake.reports.story.model import Step, Story

_SQL: Final = 600  # characters
_EARLIER: Final = 3  # statements of the transaction in the short form of a story


def tell_statement(story: Story, anomaly: Anomaly, history: History, folder: RunFolder | None) -> bool:
    """Fill the story if the anomaly is that of a statement in an episode, and return whether it is."""
    if folder is None or not SCHEMA_RECORD.exists(folder, {}):
        return False
    for episode in read_episodes(SCHEMA_RECORD.read(folder)):
        for statement in episode.statements:
            if (statement.start, statement.end) == (anomaly.start_ns, anomaly.end_ns):
                clause = first_clause(anomaly.text)
                story.sentence = f"{upper_first(clause)}."
                story.observed = [anomaly.text.removeprefix(clause).removeprefix(". ")]
                story.steps = _steps(episode, statement)
                faults = in_force(faults_of(history), statement.start, statement.end)
                story.touching, story.coinciding = split_faults(faults, [], [statement.node])
                return True
    return False


def _steps(episode: Episode, last: Statement) -> list[Step]:
    txn = episode.txn_of(last)
    own = [txn.begin, *(each for each in txn.statements if each.start <= last.start)] if txn else [last]
    steps = [_step(each, is_central=each is own[0] or each in own[-_EARLIER:]) for each in own]
    met = episode.jobs_between(own[0].start, last.end)
    for job in episode.jobs:
        if job.statement.start < last.end and job.statement is not last:
            steps.append(_step(job.statement, is_central=job in met or not job.change.number))
        steps += [
            Step(state.since, "the job", f"{printable(job.change.kind)}: {printable(state.state)}")
            for state in job.states
            if job in met and state.since < last.end
        ]
    return sorted(steps, key=lambda step: step.time)


def _step(statement: Statement, *, is_central: bool) -> Step:
    if statement.error:
        answer = f"error {statement.code}: {printable(statement.error)}" if statement.code else "no answer"
    elif isinstance(statement.intent, Read):
        answer = count(len(statement.rows), "row")
    else:
        answer = count(statement.count, "affected row") if isinstance(statement.intent, Write) else "ok"
    who, where = printable(statement.session), printable(statement.node)
    return Step(statement.start, who, printable(statement.text, _SQL), where, answer, is_central=is_central)
