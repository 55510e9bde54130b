"""Machines on one bridge, each with a network, a disk and a boot of its own. Only the disks need root."""
import os
import subprocess
import uuid

import nodes

HERE = "198.18.0.1"


def run(*command, text=None):
    subprocess.run(command, input=text, text=True, check=True)


def prepare():
    # An unmounted disk must also leave the mount namespaces of the other machines.
    run("mount", "--make-rshared", "/")
    run("ip", "-batch", "-", text=f"link add bridge type bridge\naddr add {HERE}/24 dev bridge\nlink set bridge up\n")


class Machine:
    def __init__(self, number):
        self.host, self.cable = f"198.18.0.{number}", f"cable{number}"
        self.image, self.boot = nodes.WORK / f"disk{number}", nodes.WORK / f"boot{number}"
        pid = subprocess.Popen(["unshare", "--net", "sleep", "infinity"]).pid
        nodes.until(10, lambda: os.readlink(f"/proc/{pid}/ns/net") != os.readlink("/proc/self/ns/net"))
        self.network = ["nsenter", "--target", str(pid), "--net"]
        run("ip", "link", "add", self.cable, "type", "veth", "peer", "name", "eth0", "netns", str(pid))
        run("ip", "link", "set", self.cable, "up")
        run(*self.network, "ip", "-batch", "-", text=f"addr add {self.host}/24 dev eth0\nlink set eth0 up\nlink set lo up\n")
        self.plug_in()
        self.boot.write_text(str(uuid.uuid4()))

    def install(self, node):
        """Lets `node` run here, with its folder on the disk of this machine."""
        self.folder = node.folder
        files = {file: file.read_bytes() for file in self.folder.iterdir()}
        with self.image.open("wb") as image:
            image.truncate(8 << 30)
        run("mkfs.ext4", "-q", "-F", "-E", "lazy_journal_init=1", self.image)
        self.mount()
        for file, content in files.items():
            file.write_bytes(content)
        run("sync", "-f", self.folder)
        node.machine = self.launcher()
        return node

    def launcher(self):
        """Returns the prefix that runs a command with the network and the boot id of this machine."""
        with_boot = f'mount --bind {self.boot} /proc/sys/kernel/random/boot_id && exec "$@"'
        return [*self.network, "unshare", "--mount", "--propagation=slave", "sh", "-c", with_boot, "-"]

    def mount(self):
        run("mount", "-o", "loop,errors=continue,noinit_itable", self.image, self.folder)

    def plug_in(self):
        run("ip", "link", "set", self.cable, "master", "bridge")

    def unplug(self):
        """Packets vanish, and nobody is told."""
        run("ip", "link", "set", self.cable, "nomaster")

    def lose_memory(self):
        """Drops what is not on disk, and begins a new boot. No process may use the disk."""
        run("mount", "-o", "remount,abort", self.folder)
        run("umount", self.folder)
        self.mount()
        self.boot.write_text(str(uuid.uuid4()))
        # The kernel still has the sockets of the process.
        subprocess.run([*self.network, "ss", "--kill", "--tcp", "state", "all"], capture_output=True, check=True)
