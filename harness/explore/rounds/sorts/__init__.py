"""The sorts of rounds that belong to no other capability. ``../catalogue.py`` lists all sorts."""
