"""The command ``lab``."""
