"""A large put through a relay that delays all bytes."""

from testkit.distance import distant

from .client import Client
from .trial import Trial


async def large_put(trial: Trial, n: int) -> None:
    async with distant(trial.leader.address, 0.05) as address, (client := Client(address)).channel:
        for _ in range(3):
            await client.put(b"k", n)
        row = "A put of N bytes on a warm connection with 100 ms RTT"
        with trial.duration(row), trial.cpu(row):
            await client.put(b"k", n)
