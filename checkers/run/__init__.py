"""What is judged and measured of a run as a whole: its coverage, figures, epochs and servers."""
