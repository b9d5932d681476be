"""The means of all output on a terminal: safe text, paragraphs, the first screen, and progress."""
