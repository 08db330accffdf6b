"""An interface of a system: the way in which a job reaches one of its servers."""

from contextlib import ExitStack

from .systems import System


def names(prefix: str, count: int | str) -> list[str]:
    return [f"{prefix}{n:07}" for n in range(int(count))]


class Way(ExitStack):
    """Each operation is a method that takes texts, and returns how many things it has seen."""

    NAME = ""

    def __init__(self, system: System, n: int) -> None:
        super().__init__()
        self.system, self.n = system, n

    @classmethod
    def has(cls, operation: str) -> bool:
        return hasattr(cls, operation)

    def call(self, operation: str, words: tuple[str, ...], times: int = 1) -> int | None:
        method, result = getattr(self, operation), None
        for _ in range(times):
            result = method(*words)
        return result

    def environment(self) -> dict[str, str]:
        """Returns the variables with which Copycat's clients reach the server."""
        secrets = {"COPYCAT_CA": self.system.ca, "COPYCAT_TOKEN": self.system.token}
        return {"COPYCAT_ENDPOINT": self.system.urls[self.n]} | (secrets if self.system.ca else {})
