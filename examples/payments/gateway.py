"""The gateway: it accepts only requests with a valid token, and at most so many in any second."""

import jwt
from fastapi import HTTPException, Request
from limits.aio.storage import MemoryStorage

SECRET = "a secret for the example, which a real service reads from its environment"  # noqa: S105
KEY = jwt.Key.load(SECRET, "HS256")
WINDOW_S = 1


class Gateway:
    """The limit can change while the service runs.

    The window has a fixed name. The rate limiters of ``limits`` make the limit a part of the name, so they would forget
    all earlier requests at each change.
    """

    def __init__(self, requests: int) -> None:
        self.requests = requests
        self._window = MemoryStorage()

    async def admit(self, request: Request) -> str:
        """Return the name in the token.

        Raises:
            HTTPException: the token is not valid (401), or there are too many requests (429).
        """
        try:
            claims = self.read_token(request.headers.get("authorization", "").removeprefix("Bearer "))
        except jwt.InvalidTokenError:
            raise HTTPException(401, "the token is not valid") from None
        if not await self._window.acquire_entry(self.window_name(), self.requests, WINDOW_S):
            raise HTTPException(429, "too many requests")
        return claims["sub"]

    def read_token(self, token: str) -> dict[str, str]:
        """Return what the token claims, if it is signed and has not expired."""
        return jwt.decode(token, KEY, algorithms=["HS256"], options={"require": ["exp", "sub"]})

    def window_name(self) -> str:
        """Return the name of the window in which requests are counted."""
        return "all requests"
