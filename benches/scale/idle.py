"""The bytes that idle servers exchange. Nothing else may use the loopback device meanwhile."""

import asyncio
from pathlib import Path

from .trial import Trial


def loopback_bytes() -> int:
    return int(Path("/proc/net/dev").read_text().split("lo:")[1].split()[0])


async def idle(trial: Trial, seconds: int) -> None:
    await asyncio.sleep(5)
    row = "Idle for N s, kB/s with the headers of TCP and IP"
    with trial.rise(row, lambda: loopback_bytes() / 1000 / seconds):
        await asyncio.sleep(seconds)
