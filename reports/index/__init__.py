"""The index of a folder with runs, searches, drills and gates."""
