"""Runs the commands of an rmq binary that was built for another system."""
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import nodes

# Rust's standard library needs this function, which Wine 8 lacks.
RANDOM_LIBRARY = """
#include <windows.h>
BOOLEAN NTAPI SystemFunction036(PVOID, ULONG);
__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE data, SIZE_T len) { return SystemFunction036(data, len); }
"""


def output_of(result):
    assert result.returncode == 0, f"{result.args} ended with {result.returncode}:\n{result.stdout[-1000:]}{result.stderr}"
    return result.stdout


def execute(command, stdin=""):
    # Wine passes standard error on to every process, so a pipe would stay open as long as the nodes run.
    with tempfile.TemporaryFile("w+") as errors:
        result = subprocess.run(command, input=stdin, stdout=subprocess.PIPE, stderr=errors, text=True, timeout=120, check=False)
        errors.seek(0)
        result.stderr = errors.read()
    return result


class System:
    can_freeze = True

    def __init__(self, command):
        self.command = command
        # The path of the binary, as the system spells it.
        self.program = command[-1]

    def run(self, line, stdin=""):
        return execute([*self.command, *line.split()], stdin)

    def ok(self, line, stdin=""):
        return output_of(self.run(line, stdin))

    def start(self, line):
        return subprocess.Popen([*self.command, *line.split()], stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def script(self, name, line):
        return output_of(execute(["sh", f"bin/{name}", *line.split()]))

    def own_path(self, path):
        return Path(path)


class Wine(System):
    can_freeze = False

    def __init__(self, binary):
        # The scripts contain this path. It must be ASCII, because the `cmd` of Wine 8 reads them in one code page, whatever `chcp` says.
        program = nodes.WORK / "rmq.exe"
        shutil.copy(binary, program)
        super().__init__(["wine", program])
        self.program = f"Z:{program}"
        compiler = ["x86_64-w64-mingw32-gcc", "-shared", "-o", program.with_name("bcryptprimitives.dll"), "-x", "c", "-", "-ladvapi32"]
        output_of(execute(compiler, RANDOM_LIBRARY))
        os.environ.update(WINEPREFIX=str(nodes.WORK / "wine"), WINEDEBUG="-all", WINEDLLOVERRIDES="mscoree,mshtml=")
        # rmq must find the folders of Windows by itself.
        for name in ("RMQ_RUN_DIR", "ROCKETMQ_HOME"):
            del os.environ[name]
        (nodes.WORK / "wine").mkdir()
        # Wine's own services must not inherit the pipes of a command.
        quiet = {"stdin": subprocess.DEVNULL, "stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
        subprocess.run(["wineserver", "--persistent"], check=True, **quiet)
        subprocess.run(["wine", "wineboot", "--init"], check=True, **quiet)

    def script(self, name, line):
        return output_of(execute(["wine", "cmd", "/c", rf"bin\{name.removesuffix('.sh')}.cmd", *line.split()]))

    def own_path(self, path):
        return Path(output_of(execute(["wine", "winepath", "--unix", path])).strip())
