"""What a client may send, given its answers so far. The clients keep the protocol, so that a finding blames TiKV.

Each function carries out one kind of step. It yields requests, gets their answers, and raises ``Skip`` if the step is
not lawful now. File names in the docstrings are those of client-go's ``txnkv``, unless they say otherwise.
docs/findings.md marks the known bugs whose sequences no client sends although client-go could.
"""
