"""The programs of ``fuzz``, and the answers to their steps.

``steps.py`` has programs and traces. For single requests, ``request_steps.py`` has the calls and flags of a step, and
``requests.py`` the format of a request.
"""
