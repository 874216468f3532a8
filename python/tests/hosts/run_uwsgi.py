"""Runs uWSGI with this program's arguments. The package pyuwsgi is an extension, which `python -m` cannot run."""

import pyuwsgi

pyuwsgi.run()
