# SPDX-License-Identifier: Apache-2.0
"""SIGHUP from a terminal that closes stops the server and the agent. SIGHUP from an operator only reloads."""
import contextlib
import ctypes
import os
import pathlib
import select
import shlex
import signal
import subprocess

from lib import OUR_AGENT, accepts, check, has, same, test, until

CLOSED, RELOADED = "Shutting down because the terminal was closed", "Configuration reloaded"
# A Python that was built for old kernels has no functions for these calls.
PIDFD_SEND_SIGNAL, PIDFD_OPEN = 424, 434


def system_call(*arguments):
    result = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


class Terminal:
    """A pseudo-terminal, with a command as the leader of its session."""

    def __init__(self, w, *argv):
        self.master, slave = os.openpty()
        argv = ["setpriv", "--pdeathsig", "KILL", "env", "--default-signal", "setsid", "--ctty", *argv]
        env = dict(os.environ, HISTFILE="/dev/null", RUNTIME_DIRECTORY=w.dir)
        self.leader = subprocess.Popen(argv, stdin=slave, stdout=slave, stderr=slave, cwd=w.dir, env=env)
        w.children.append(self.leader)
        os.close(slave)

    def type(self, line):
        os.write(self.master, line.encode() + b"\n")

    def close(self):
        """-> the exit status of the leader"""
        # Linux wakes readers before it sends SIGHUP and SIGCONT. A shell that first sees the end of its input would
        # exit without a signal to its jobs.
        self.leader.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, self.leader.pid, os.WSTOPPED)
        os.close(self.master)
        until("the session's leader exits", lambda: self.leader.poll() is not None, 20)
        return self.leader.returncode


class Job:
    """A server that a shell has started. The server outlives the shell, so a process descriptor tracks it."""

    def __init__(self, w, name, line):
        self.server, self.log = w.server(name, home=name), pathlib.Path(w.dir, name + ".out")
        pid_file = pathlib.Path(w.dir, name + ".pid")
        command = ["sh", "-c", 'echo $$ > "$0"; exec "$@"', str(pid_file), *self.server.argv, "-logFile", str(self.log)]
        self.terminal = Terminal(w, "bash", "--norc", "--noprofile", "--noediting", "-i")
        self.terminal.type(line % shlex.join(command))
        pid = until("the job starts", lambda: pid_file.exists() and pid_file.read_text(), 20)
        self.process = system_call(PIDFD_OPEN, int(pid), 0)

    def has_exited(self):
        return bool(select.select([self.process], [], [], 0)[0])

    def logs(self, phrase):
        until("the server logs %r" % phrase, lambda: self.log.exists() and phrase in self.log.read_text(), 20)

    def close(self):
        if not self.has_exited():
            system_call(PIDFD_SEND_SIGNAL, self.process, signal.SIGKILL, 0, 0)
        os.close(self.process)


@test("terminal-closes-under-shell")
def under_shell(w):
    for name, line in ("foreground", "%s"), ("background", "%s &"), ("nohup", "nohup %s &"):
        with contextlib.closing(Job(w, name, line)) as job:
            until("the server listens", job.server.listens, 20)
            if name == "background":  # the same sender as when the terminal closes
                job.terminal.type("kill -HUP %1")
                job.logs(RELOADED)
            job.terminal.close()
            if name == "nohup":
                job.logs(RELOADED)
                job.server.serves()
                check(CLOSED not in job.log.read_text(), "the server stops in spite of nohup")
            else:
                until("the %s job exits" % name, job.has_exited, 20)
                has("the log", job.log.read_text(), CLOSED, "Server stopped gracefully")


@test("terminal-closes-without-shell")
def without_shell(w):
    """As with `ssh -t HOST COMMAND`. Both programs log to the terminal, so their last writes fail."""
    server = w.server()
    first = Terminal(w, *server.argv)
    until("the server listens", server.listens, 20)
    agent = w.agent(server, binary=OUR_AGENT)
    second = Terminal(w, *agent.argv, "-joinToken", server.call("Agent.CreateJoinToken", {"ttl": 600})["value"])
    until("the agent listens", lambda: accepts(agent.sock), 20)
    same("the exit status of the agent", second.close(), 0)
    same("the exit status of the server", first.close(), 0)
