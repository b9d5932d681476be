"""The foundation: operations, generators, the interpreter, time and random numbers.

Only what every run needs belongs here. Start reading at ``op.py`` and ``interfaces.py``. ``errors.py`` has the exit
codes. ``finding.py`` and ``panics.py`` decide when two findings or two crashes are the same. Code reads what an anomaly
is about from ``facts.py``, and never from its sentence. The exceptions are the key ``text`` of ``--known``, and
``harness/stored/sentences.py``, which fills the facts in the results of earlier releases.
"""
