"""PD's HTTP API, and what the harness does with it: it waits for regions, places replicas and moves leaders."""
