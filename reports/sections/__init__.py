"""The sections of a run's document that belong to no capability with a folder of its own."""
