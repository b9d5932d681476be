"""The interactive timeline in a run's report: its data, and the scripts that show it.

Start reading at ``embed.py``. ``scene.py`` chooses what to show, ``payload.py`` packs it, and ``scripts/types.d.ts``
describes the packed format. The static picture for print is ``reports/figures/lanes.py``.
"""
