# SPDX-License-Identifier: Apache-2.0
"""Passes measured figures to tests/peer/publish."""
import json
import os


def emit(name, value):
    """Appends the figure to the file $FIGURES, if that variable is set."""
    if path := os.environ.get("FIGURES"):
        with open(path, "a") as f:
            print(json.dumps({name: float("%.6g" % value) if isinstance(value, float) else value}), file=f)
