"""Records the stores' messages (``message_recording.py``), and checks TiKV's rules on them (``feature.py``)."""
