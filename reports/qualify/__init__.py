"""The result of ``qualify``, and its page: ``views.py`` has the first printed page, and ``evidence.py`` the rest."""
