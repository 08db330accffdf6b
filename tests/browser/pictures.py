#!/usr/bin/env python3
"""Makes the pictures of the README from those of `make screenshots`. It needs Pillow."""

import os
from pathlib import Path

from PIL import Image

ROOT = Path(__file__).resolve().parents[2]
SHOTS = Path(os.environ.get("COPYCAT_SHOTS", ROOT / "target/screenshots"))
OUT = ROOT / "docs/images"


def reduced(image):
    return image.convert("RGB").quantize(method=Image.Quantize.MAXCOVERAGE, kmeans=1)


for name, theme in dict(elections="dark", lens="light", locks="light", keys="dark").items():
    reduced(Image.open(SHOTS / f"{name}-wide-{theme}.png")).save(OUT / f"{name}.png", optimize=True)

# The frames of an animated PNG share one palette.
frames, width, height = sorted(SHOTS.glob("film-*.png")), 1440, 820
sheet = Image.new("RGB", (width, height * len(frames)))
for at, frame in enumerate(frames):
    sheet.paste(Image.open(frame), (0, at * height))
sheet = reduced(sheet)
first, *rest = (sheet.crop((0, top, width, top + height)) for top in range(0, sheet.height, height))
first.save(OUT / "scrubber.png", save_all=True, append_images=rest, duration=800, optimize=True)
