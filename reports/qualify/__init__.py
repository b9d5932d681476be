"""The result of ``qualify``. ``views.py`` and ``costs.py`` make its first sheet, and ``evidence.py`` the rest."""
