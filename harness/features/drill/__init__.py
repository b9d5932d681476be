"""A drill: one failure after another, each alone, under a load of payments."""
