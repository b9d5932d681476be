"""Options: their table, their types, and the files and texts that give them."""
