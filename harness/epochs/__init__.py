"""Long runs: a chain of epochs, each on fresh keys and judged while the next one runs. See docs/long-runs.md."""
