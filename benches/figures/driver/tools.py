"""Builds and fetches the programs of a run. They are kept in the cache directory of the user."""

import os
import re
import shutil
import subprocess
from functools import cache
from pathlib import Path

from .processes import Failure

HERE = Path(__file__).resolve().parents[1]
ROOT = HERE.parents[1]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "rmq"
NATS_VERSION = "2.15.3"

# For each set of jars: its Maven file, and its folder in the cache. tests/interop/run uses the same folders.
JARS = {
    "apache4": (ROOT / "tests/interop/pom.xml", CACHE / "interop/lib"),
    "apache5": (ROOT / "tests/interop/sdk-java/apache5.xml", CACHE / "interop/lib5"),
    "sdk": (ROOT / "tests/interop/sdk-java/pom.xml", CACHE / "interop/lib-sdk-java"),
    "kafka": (HERE / "java/kafka.xml", CACHE / "figures/lib-kafka"),
}
# The jars that each Java load needs.
JAVA_LOADS = {"RemotingLoad": "apache4", "SdkLoad": "sdk", "KafkaLoad": "kafka", "Noisy": "apache4"}


def call(*command: object, **environment: str) -> None:
    words = [str(word) for word in command]
    if not shutil.which(words[0]):
        raise Failure(f"'{words[0]}' is not installed; install it, or choose other --systems and --cases")
    if subprocess.run(words, env={**os.environ, **environment}, stdin=subprocess.DEVNULL, check=False).returncode != 0:
        raise Failure(f"'{' '.join(words)}' failed")


def pom_version(name: str) -> str:
    """The first version in the Maven file of a set of jars."""
    return str(re.findall(r">(\d+\.\d+\.\d+)<", JARS[name][0].read_text().partition("</modelVersion>")[2])[0])


def checksum(*files: Path) -> str:
    return subprocess.check_output(["cksum"], input=b"".join(file.read_bytes() for file in files)).decode()


def is_current(folder: Path, mark: str) -> bool:
    return (folder / ".done").exists() and (folder / ".done").read_text() == mark


@cache
def figures() -> Path:
    """The floor server and load generator."""
    target = CACHE / "figures/target"
    call("cargo", "build", "--quiet", "--locked", "--release", "--examples", "--manifest-path", HERE / "Cargo.toml", "--target-dir", target)
    return target / "release/examples/figures"


@cache
def jars(name: str) -> str:
    """Returns a class path."""
    pom, folder = JARS[name]
    if not is_current(folder, checksum(pom)):
        shutil.rmtree(folder, ignore_errors=True)
        goal = "org.apache.maven.plugins:maven-dependency-plugin:2.8:copy-dependencies"
        call("mvn", "-q", "-B", "-f", pom, goal, f"-DoutputDirectory={folder}")
        (folder / ".done").write_text(checksum(pom))
    return f"{folder}/*"


@cache
def java_load(name: str) -> str:
    """Returns the class path of a load in java/."""
    libraries, folder = jars(JAVA_LOADS[name]), CACHE / "figures" / name
    sources = [HERE / f"java/{name}.java", HERE / "java/Load.java"]
    mark = checksum(*sources, JARS[JAVA_LOADS[name]][0])
    if not is_current(folder, mark):
        shutil.rmtree(folder, ignore_errors=True)
        call("javac", "-nowarn", "-proc:none", "-d", folder, "-cp", libraries, *sources)
        (folder / ".done").write_text(mark)
    return f"{folder}:{libraries}"


@cache
def nats_server() -> Path:
    folder = CACHE / f"figures/nats-{NATS_VERSION}"
    if not (folder / "nats-server").exists():
        call("go", "install", f"github.com/nats-io/nats-server/v2@v{NATS_VERSION}", GOBIN=str(folder))
    return folder / "nats-server"


def java(class_path: str, home: Path, heap: str) -> list[object]:
    """The command that starts a JVM without logging, up to the name of the main class."""
    (home / "conf").mkdir(parents=True, exist_ok=True)
    for name in ("logback", "logback_broker", "logback_namesrv", "logback_tools"):
        (home / f"conf/{name}.xml").write_text('<configuration><root level="OFF"/></configuration>')
    opened = ("sun.nio.ch", "java.nio", "java.lang", "java.util")
    return [
        *("java", f"-Xms{heap}", f"-Xmx{heap}", "-XX:MaxDirectMemorySize=4g"),
        # The warm-up reads the CPU time of the compiler threads, so they must not end.
        "-XX:-UseDynamicNumberOfCompilerThreads",
        "--add-exports=java.base/jdk.internal.ref=ALL-UNNAMED",
        *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in opened),
        *(f"-Duser.home={home}", f"-Djava.io.tmpdir={home}", "-Dio.netty.tryReflectionSetAccessible=true"),
        *("-Drocketmq.client.logLevel=ERROR", f"-Drmq.logback.configurationFile={home}/conf/logback.xml"),
        *("-cp", f"{home}/conf:{class_path}"),
    ]
