"""The results of ``explore``, simulated or in rounds on real servers, and how they are shown."""
