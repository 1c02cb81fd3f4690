# SPDX-License-Identifier: Apache-2.0
"""Reloads a program's configuration."""
import os
import pathlib
import signal


def reload(process, old, new, phrase):
    """Edits the file and sends SIGHUP -> the new log lines."""
    conf, since = pathlib.Path(process.conf), process.mark()
    conf.write_text(conf.read_text().replace(old, new))
    os.kill(process.pid, signal.SIGHUP)
    process.wait_log(phrase, 10, since)
    return process.log(since)
