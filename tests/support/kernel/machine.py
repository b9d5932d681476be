"""Debian's own kernel in QEMU, with netem and cgroups v2. It has no network card, and cannot change a file of ours."""

import platform
import shlex
import subprocess
import sys
from pathlib import Path

from tests.support.needs import missing, need_program

ROOT = Path(__file__).resolve().parents[3]

# With random addresses, QEMU translates the code of a program again at each of its starts.
_FASTER = "mitigations=off norandmaps cryptomgr.notests"

# The kernel loads modules by the program in /proc/sys/kernel/modprobe, and they are not in their usual folder.
_START = """\
mount -t proc none /proc
mount -t sysfs none /sys
mount -t cgroup2 none /sys/fs/cgroup
mount -t devtmpfs none /dev
mount -t tmpfs none /run
printf '#!/bin/sh\\nexec /sbin/modprobe --dirname %s "$@"\\n' {kernel} >/run/modprobe
chmod +x /run/modprobe
echo /run/modprobe >/proc/sys/kernel/modprobe
/run/modprobe --all loop ext4 crc32c_generic
cd {root}
TMPDIR=/run HOME=/run {command} </dev/null
echo "exit code $?"
busybox poweroff -f
"""


def run_in_guest(folder, module, *arguments, limit_s):
    """Run a Python module as root on that kernel, and return what it has printed. ``folder`` is for a script."""
    if platform.machine() != "x86_64":
        missing("Debian's kernel in QEMU: run the tests on x86-64")
    qemu = need_program("qemu-system-x86_64", "qemu-system-x86")
    for program, package in (("apt-get", "apt"), ("busybox", "busybox-static"), ("depmod", "kmod"), ("cpio", "cpio")):
        need_program(program, package, path="/usr/sbin:/sbin:/usr/bin:/bin")
    kernel = Path(subprocess.check_output([Path(__file__).with_name("unpack.sh")], text=True).strip())
    subprocess.run([sys.executable, "-c", f"import {module}"], cwd=ROOT, check=True)  # the guest cannot keep bytecode
    command = shlex.join([sys.executable, "-m", module, *arguments])
    script = folder / "start.sh"
    script.write_text(_START.format(kernel=shlex.quote(str(kernel)), root=shlex.quote(str(ROOT)), command=command))
    options = [
        *("-accel", "tcg", "-cpu", "max", "-smp", "1", "-m", "1G", "-nic", "none", "-nographic", "-no-reboot"),
        *("-kernel", kernel / "vmlinuz", "-initrd", kernel / "initrd"),
        *("-append", f"console=ttyS0 quiet panic=-1 {_FASTER} start={script}"),
        *("-virtfs", "local,path=/,mount_tag=machine,security_model=none,readonly=on,multidevs=remap"),
    ]
    done = subprocess.run([qemu, *options], stdin=subprocess.DEVNULL, capture_output=True, timeout=limit_s, check=False)
    output = (done.stdout + done.stderr).decode(errors="replace")
    assert "exit code 0" in output, output
    return output
