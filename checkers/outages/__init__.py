"""The one detector of outages in regions, for runs, drills, labs and the live page.

``regions.py`` assigns the attempts of the clients to the regions, through all splits and merges. ``detector.py`` finds
the outages in them. ``writes.py`` brings the writes of any workload into that form.
"""
