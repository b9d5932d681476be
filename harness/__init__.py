"""The harness: what carries out a run and checks a history. ARCHITECTURE.md describes its folders."""
