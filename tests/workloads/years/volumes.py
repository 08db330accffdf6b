"""A cluster whose servers each have a small volume.

The volumes are tmpfs mounts. A cgroup would count their pages as memory, but RLIMIT_DATA does not.
Much data gets ext4 on loop devices instead, if the user may make them.
"""

import os
import shutil
import subprocess
from pathlib import Path

from cluster import Cluster
from years.shapes import Shape


class ClusterOnVolumes(Cluster):
    INIT_OPTIONS = "--data volume/data --backup-to saved"

    def __init__(self, binary: str, shape: Shape) -> None:
        super().__init__(binary, has_etcd_api=False)
        self.shape, self.memory, self.disk = shape, shape.memory, shape.disk
        self.volumes = [self.home(n) / "volume" for n in range(3)]

    def mount(self, n: int) -> None:
        if not (volume := self.volumes[n]).is_mount():
            volume.mkdir(exist_ok=True)
            source = ["-t", "tmpfs", "-o", f"size={self.disk}", "volume"]
            if self.shape.is_much and os.access("/dev/loop-control", os.W_OK):
                (image := volume.with_suffix(".image")).unlink(missing_ok=True)
                line = ["mkfs.ext4", "-qm0", str(image), f"{self.disk >> 10}k"]
                subprocess.run(line, check=True, stdout=subprocess.DEVNULL)
                source = ["-o", "loop,discard", str(image)]
            subprocess.run(["mount", *source, volume], check=True)

    def discard(self, n: int) -> None:
        if self.volumes[n].is_mount():
            subprocess.run(["umount", "--lazy", self.volumes[n]], check=True)

    def backups(self, n: int) -> Path:
        return (self.volumes[n] if self.shape.has_backups_on_volume else self.path) / "saved"

    def spawn(self, n: int, *more: str) -> None:
        self.mount(n)
        # `init` gives all servers the same path, which on one machine is the same volume.
        backups = ["--backup-to", self.backups(n), "--backup-every", self.shape.backup_every]
        super().spawn(n, *backups, *more)

    def destroy(self, n: int) -> None:
        self.kill(n)
        self.discard(n)

    def stop(self) -> None:
        super().stop()
        for n in range(3):
            self.discard(n)

    def restore(self, file: str) -> None:
        """Restores onto new volumes. The command has no more memory than the servers."""
        copy = str(shutil.copy(file, self.path))
        self.stop()
        for n, volume in enumerate(self.volumes):
            self.mount(n)
            config = str(volume.with_name("copycat.toml"))
            self.operate("snapshot", "restore", copy, "--config", config, prefix=self.limited())
        self.start()
