"""Long runs: they go on with fresh keys in each epoch, and are checked while they go on."""
