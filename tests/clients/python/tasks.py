"""A Celery application whose broker is the folder in FOLDER, and whose task waits for a file."""

import os
import time
from pathlib import Path

from celery import Celery

folder = Path(os.environ["FOLDER"])
app = Celery(broker="filesystem://")
app.conf.broker_transport_options = {
    f"{name}_folder{end}": str(folder / "broker")
    for name, end in (("data", "_in"), ("data", "_out"), ("control", ""))
}


@app.task(name="job")
def job():
    (folder / "begun").touch()
    while not (folder / "may-end").exists():
        time.sleep(0.05)
    (folder / "ended").write_text(os.environ["COLOUR"])


if __name__ == "__main__":
    job.delay()
