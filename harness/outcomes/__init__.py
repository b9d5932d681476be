"""The records that campaigns keep of their outcomes. They lie below ``reports``, which only shows them."""
