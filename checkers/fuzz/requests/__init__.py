"""Judges programs of single requests: one build by TiKV's promises, and two builds by their differences."""
