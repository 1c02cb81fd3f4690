# SPDX-License-Identifier: Apache-2.0
"""A pipe for a program's log, whose reader can stall."""
import contextlib
import os
import re


class LogPipe:
    """A named pipe for log_file, whose reader can stop."""

    def __init__(self, w, name):
        self.path, self.text = "%s/%s.pipe" % (w.dir, name), ""
        os.mkfifo(self.path)
        self.fd = os.open(self.path, os.O_RDWR | os.O_NONBLOCK)
        self.setting = '  log_file = "%s"\n' % self.path

    def fill(self):
        """The next write blocks, until `read` is called."""
        for size in 4096, 1:
            with contextlib.suppress(BlockingIOError):
                while True:
                    os.write(self.fd, b"\n" * size)

    def read(self):
        """All that has been logged so far."""
        with contextlib.suppress(BlockingIOError):
            while True:
                self.text += re.sub(r"\n+", "\n", os.read(self.fd, 1 << 16).decode())
        return self.text
