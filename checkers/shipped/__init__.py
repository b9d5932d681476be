"""The findings that ship with quorumquake, and the proofs by which it recognises them in a run or a program.

``findings.toml`` lists the findings and the releases that have each; ``harness/records/shipped.py`` reads it. Each
finding also has a page in ``docs/findings/``, named by its id. Start reading at ``runs.py`` or ``programs.py``.
A bug that a search can draw needs a proof here, which a capability's declaration may name,
or a trigger in ``harness/explore/rounds/left_out.py``.
"""
