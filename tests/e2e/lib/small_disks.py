# SPDX-License-Identifier: Apache-2.0
"""Small file systems that a test can fill."""
import ctypes
import os

from lib import Skip


def small_disks(w, *folders):
    """Each of them is a small file system of its own."""
    libc = ctypes.CDLL(None, use_errno=True)
    # A mount namespace of this test's own: the mount goes with its last process.
    if libc.unshare(0x00020000) or libc.mount(b"none", b"/", None, 0x4000 | (1 << 18), None):
        raise Skip("no mount namespace: %s" % os.strerror(ctypes.get_errno()))
    for folder in folders:
        os.makedirs(folder)
        if libc.mount(b"tmpfs", folder.encode(), b"tmpfs", 0, b"size=256m,mode=0750"):
            raise Skip("tmpfs cannot be mounted: %s" % os.strerror(ctypes.get_errno()))
        w.mounts.append(folder)


def blow_up(folder, left):
    """A balloon file takes all but so many bytes, also those that somebody else gives or takes meanwhile."""
    with open(folder + "/balloon", "ab") as f:
        for _ in range(20):
            free = os.statvfs(folder).f_bavail * os.statvfs(folder).f_frsize
            if free <= left:
                break
            try:
                os.posix_fallocate(f.fileno(), os.fstat(f.fileno()).st_size, max(free - left, 4096))
            except OSError:
                pass
