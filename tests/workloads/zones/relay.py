"""Carries IP packets between the zones' TUN devices, and delays each: relay.py SECONDS FD...

The last byte of a packet's destination is the number of its device, from 1.
"""

import os
import select
import sys
import time
from collections import deque
from contextlib import suppress

delay, devices = float(sys.argv[1]), [int(it) for it in sys.argv[2:]]
travelling = deque()
while True:
    wait = max(0, travelling[0][0] - time.monotonic()) if travelling else None
    for device in select.select(devices, [], [], wait)[0]:
        packet = os.read(device, 1 << 16)
        if packet[0] >> 4 == 4:
            travelling.append((time.monotonic() + delay, packet))
    while travelling and travelling[0][0] <= time.monotonic():
        packet = travelling.popleft()[1]
        with suppress(BlockingIOError):
            os.write(devices[packet[19] - 1], packet)
