"""Prints a user's line for the password file of Go's auth.Passwords: python password_line.py NAME >>users"""

import base64
import getpass
import hashlib
import os
import sys

ITERATIONS = 600_000


def encode(data: bytes) -> str:
    return base64.b64encode(data, b"./").decode().rstrip("=")


salt = os.urandom(16)
digest = hashlib.pbkdf2_hmac("sha256", getpass.getpass().encode(), salt, ITERATIONS)
print(f"{sys.argv[1]}:$pbkdf2-sha256${ITERATIONS}${encode(salt)}${encode(digest)}")
