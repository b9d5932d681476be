"""One module for each sort of round. ``catalogue.py`` lists them, and ``sort.py`` has their interface."""
