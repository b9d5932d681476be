"""One document for the result of a command, and four writers that print any such document.

A command builds a ``Document`` from the blocks in ``model.py``, and calls ``publish`` of ``publish.py``::

    rows = [Row([Text(run.name, link=file_link(run.report)), verdict_text(run.verdict)]) for run in runs]
    document = Document(
        "2 runs: 1 with an anomaly and 1 valid",
        ExitCode.ANOMALY,
        [
            Note("warning", "The machine was crowded."),
            Fact("tested", "bank, on a simulated cluster"),
            Section("Runs", [Table(["run", "verdict"], rows)], level=Level.SUMMARY),
            Command("repeat", "quorumquake run bank --seed 7"),
        ],
        cases=[Case("seed 7", "failure", "anomaly", "3 transfers were lost"), Case("seed 8")],
    )
    return publish(document, json=result if wants_json else None, junit=junit_file, page=folder / REPORT)

``screen.py``, ``markdown.py``, ``junit.py`` and ``page.py`` are the writers. Each escapes every text, so pass texts
as they are. Each leaves out empty blocks, so a builder needs no ``if`` for them. A ``Level`` says which writers show a
block, a row or a text.
"""
