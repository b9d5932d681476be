"""What a client may send, given the answers that it has had. A finding must be TiKV's, and not ours.

Each function carries out one kind of step. It yields requests, gets their answers, and raises ``Skip`` if the step is
not lawful now. File names in the docstrings are those of client-go's ``txnkv``, unless they say otherwise.
docs/reference/request-programs.md lists the sequences that no client sends although client-go could.
"""
