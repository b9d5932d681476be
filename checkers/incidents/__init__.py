"""Says what happened in a history with anomalies: the simplest statements that it proves.

``diagnosis.py`` is the entry. ``sources.py`` reads a history into the transactions of ``versions.py``, ``symptoms.py``
finds what clients saw go wrong in them, and ``sentences.py`` and ``coincidences.py`` put that into words.
``general.py`` words the anomalies that the transactions do not explain, and ``losses.py`` counts the whole loss.

An incident never changes a verdict. ``reports/words/leading.py`` chooses the one with which all reports begin.
"""
