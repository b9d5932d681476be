"""The part of a report on the user's own program."""
