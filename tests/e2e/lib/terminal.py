# SPDX-License-Identifier: Apache-2.0
# flake8: noqa: E501
"""Runs a command on a terminal."""
import os
import pty
import re
import select
import signal
import subprocess

from lib import SERVER, same, until


class Terminal:
    """A command on one of 80 columns. `server` can also be a Laptop."""

    def __init__(self, server, *args):
        self.fd, theirs = pty.openpty()
        env = {"TREFOIL_SOCKET": server.sock} if hasattr(server, "sock") else server.env
        self.child = subprocess.Popen(["env", "--default-signal=INT", SERVER, *args], env={**os.environ, **env},
                                      stdin=theirs, stdout=theirs, stderr=theirs)
        server.world.children.append(self.child)
        os.close(theirs)
        self.text = ""

    def read(self):
        try:
            while select.select([self.fd], [], [], 0)[0]:
                self.text += os.read(self.fd, 65536).decode()
        except OSError:  # it has ended
            pass
        return self.text

    def shows(self, words):
        until("the terminal shows %r" % words, lambda: words in self.read(), 60, (lambda: self.child.poll() is not None and words not in self.read(), self.read))
        return self

    def ends(self, status, typed=""):
        if typed:
            os.write(self.fd, typed.encode())
        until("the command ends", lambda: self.read() is not None and self.child.poll() is not None, 90)
        same("exit status behind %r" % self.read(), self.child.returncode, status)
        return self.text

    def lasting_text(self):
        """The output of a command that succeeds, without the progress lines that it erases if the server is slow."""
        return re.sub(r"\r[^\r\n]*\r +\r", "", self.ends(0))

    def visible_text(self):
        """The same without colors and carriage returns."""
        return re.sub(r"\x1b\[[\d;]*m|\r", "", self.lasting_text())

    def ctrl_c(self):
        self.child.send_signal(signal.SIGINT)
        return self.ends(-signal.SIGINT)
