"""A run in numbers: the overview for its report, and the measures for ``compare`` and gates."""
