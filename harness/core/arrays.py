"""The names of the array types that histories and checkers use."""

import numpy as np
from numpy.typing import NDArray

Longs = NDArray[np.int64]
Ints = NDArray[np.int32]
Codes = NDArray[np.int8]
Mask = NDArray[np.bool_]
Integers = NDArray[np.integer]  # of any size
