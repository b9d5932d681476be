"""Programs of single requests: Python plays the clients of TiKV, and chooses every timestamp.

``draw.py`` draws programs against ``cluster/request_model/``, and ``situations.py`` keeps the programs that reach rare
situations. ``play.py`` turns steps into requests. ``lanes.py`` sends several programs at a time, and ``turns.py`` lets
only one of them use the store's ``max_ts``. ``checkers/fuzz/requests/`` judges the answers.

Only ``clients/`` knows what the protocol allows, and skips any other step. So neither the generator nor the shrinker
can cause a false alarm.
"""
