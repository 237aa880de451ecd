#!/usr/bin/env python3
"""Prints the face embeddings of photos as JSON, for `kanjo key from-biometric`.

Usage: embed.py MODELS PHOTO…

MODELS is a directory with the two files below, which dlib publishes. Each photo must show one face.
"""

import json
import sys
from pathlib import Path

import dlib
import numpy
from PIL import Image, ImageOps

LANDMARKS = "shape_predictor_5_face_landmarks.dat"
RECOGNITION = "dlib_face_recognition_resnet_model_v1.dat"


class FaceModel:
    def __init__(self, models: Path):
        self.detect = dlib.get_frontal_face_detector()
        self.landmarks = dlib.shape_predictor(str(models / LANDMARKS))
        self.network = dlib.face_recognition_model_v1(str(models / RECOGNITION))

    def embeddings(self, photo: Path) -> list[list[float]]:
        """Returns 128 numbers for each face in a photo."""
        pixels = numpy.array(ImageOps.exif_transpose(Image.open(photo)).convert("RGB"))
        faces = (self.landmarks(pixels, box) for box in self.detect(pixels, 1))
        return [list(self.network.compute_face_descriptor(pixels, face)) for face in faces]


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    model, readings = FaceModel(Path(sys.argv[1])), []
    for photo in sys.argv[2:]:
        found = model.embeddings(Path(photo))
        if len(found) != 1:
            sys.exit(f"{photo} shows {len(found)} faces; take another photo")
        readings += found
    print(json.dumps(readings))
