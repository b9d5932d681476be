"""What reports say about stalls. Start at ``section.py`` for the figure, and at ``story.py`` for an anomaly."""
