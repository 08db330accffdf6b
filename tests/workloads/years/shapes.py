"""The sizes of the servers and of their data."""

from typing import NamedTuple

MIB, GIB = 1 << 20, 1 << 30
SMALL_VALUE = 100


class Shape(NamedTuple):
    memory: int | None
    lowered_memory: int
    disk: int
    has_backups_on_volume: bool
    data: int
    large_value: int


SHAPES = {
    "host": Shape(
        memory=None, lowered_memory=512 * MIB, disk=GIB, has_backups_on_volume=True,
        data=1_000_000, large_value=50_000,
    ),
    "pod": Shape(
        memory=512 * MIB, lowered_memory=256 * MIB, disk=2 * GIB, has_backups_on_volume=False,
        data=20_000_000, large_value=200_000,
    ),
}


def smallest_server(values: dict[str, str]) -> tuple[int, int]:
    """Returns the memory and the disk that "Memory and disk" in docs/operations.md asks for."""
    data = sum(len(value) + 25 + 2 * len(key) + 128 for key, value in values.items())
    with_history = data + 64 * MIB
    return 4 * with_history, max(5 * with_history, GIB)
