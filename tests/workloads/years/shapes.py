"""The sizes of the servers and of their data."""

from typing import NamedTuple

MIB, GIB = 1 << 20, 1 << 30
SMALL_VALUE = 100
# The size from which a value stays only in the log.
LOGGED = 1024


class Shape(NamedTuple):
    memory: int | None
    lowered_memory: int | None
    disk: int
    has_backups_on_volume: bool
    data: int
    large_value: int
    backup_every: str = "10s"

    @property
    def is_much(self) -> bool:
        """Returns whether the data exceeds the memory."""
        return self.data > (self.memory or self.data)


SHAPES = {
    "host": Shape(
        memory=None, lowered_memory=512 * MIB, disk=GIB, has_backups_on_volume=True,
        data=1_000_000, large_value=50_000,
    ),
    "pod": Shape(
        memory=512 * MIB, lowered_memory=256 * MIB, disk=2 * GIB, has_backups_on_volume=False,
        data=20_000_000, large_value=200_000,
    ),
    "much": Shape(
        memory=GIB, lowered_memory=None, disk=5500 * MIB, has_backups_on_volume=False,
        data=2_000_000_000, large_value=5000, backup_every="2m",
    ),
}


def smallest_server(values: dict[str, str]) -> tuple[int, int]:
    """Returns the memory and the disk that "Memory and disk" in docs/operations.md asks for."""
    logged = sum(len(it) for it in values.values() if len(it) >= LOGGED)
    in_memory = 64 * MIB + sum(
        2 * len(key) + (96 if len(value) >= LOGGED else len(value) + 25 + 128)
        for key, value in values.items()
    )
    return 4 * in_memory, max(5 * in_memory + 5 * logged // 2, GIB)
