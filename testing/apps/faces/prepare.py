"""Writes the ORL photos into a directory, and prints each person's embeddings with their files.

Usage: prepare.py ORL MODELS EXAMPLE OUT
"""

import json
import sys
from pathlib import Path

orl, models, example, out = map(Path, sys.argv[1:])
sys.path.insert(0, str(example))
from embed import FaceModel  # noqa: E402

PHOTO_BYTES = 10_318
model, people = FaceModel(models), []
for person in range(1, 41):
    people.append([])
    for number in range(1, 11):
        data = (orl / f"s{person}/{number}.pgm").read_bytes()
        # This copy has had its line endings converted. Two photos cannot be restored.
        data = data if len(data) == PHOTO_BYTES else data.replace(b"\r\n", b"\n")
        if len(data) == PHOTO_BYTES:
            photo = out / f"{person}-{number}.pgm"
            photo.write_bytes(data)
            found = model.embeddings(photo)
            people[-1] += [[str(photo), found[0]]] if len(found) == 1 else []
print(json.dumps(people))
