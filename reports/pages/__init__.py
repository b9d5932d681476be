"""The building blocks of all HTML pages: their frame, their style, and the parts that several of them show."""
