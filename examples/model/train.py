"""Writes the weights of a toy model: python train.py VERSION [FILE]"""

import os
import sys

import numpy as np

WORDS = ["the", "a", "cat", "dog", "bird", "sees", "finds", "likes", "red", "small", "tree", "river"]

if __name__ == "__main__":
    version = int(sys.argv[1])
    path = sys.argv[2] if len(sys.argv) > 2 else "weights.npz"
    vectors = np.random.default_rng(version).standard_normal((len(WORDS), 64), np.float32)
    with open(path + ".new", "wb") as file:
        np.savez(file, version=version, words=WORDS, vectors=vectors)
    os.replace(path + ".new", path)  # so that no server reads half a file
