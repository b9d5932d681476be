"""Programs of single requests: Python plays the clients of TiKV, and chooses every timestamp.

``draw.py`` draws a program, ``play.py`` turns its steps into requests, and ``lanes.py`` has them sent. The modules in
``clients/`` know what a client may do. ``checkers/fuzz/requests/`` judges the answers.
"""
