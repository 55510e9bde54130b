"""The SDKs of the matrix, and the consumers and kinds of messages that each SDK has."""
import sys
from dataclasses import dataclass

import nodes

SOURCES = nodes.HERE / "shaped/clients"
# The type of the topic for each kind of message. An `open` transaction is left to the producer's checker.
TOPIC_TYPES = {"normal": "normal", "delay": "delay", "committed": "transaction", "open": "transaction", "fifo": "fifo", "lite": "lite"}
# The types of the topics that each consumer reads.
CONSUMERS = {
    "push": ["normal", "delay", "transaction"],
    "fifo-push": ["fifo"],
    "simple": ["normal"],
    "lite-push": ["lite"],
    "lite-simple": ["lite"],
}


@dataclass(frozen=True)
class Sdk:
    name: str
    lite_consumers: tuple = ()
    java_class: str | None = None
    # Seconds until the SDK has sent a new subscription correctly.
    subscription_delay: int = 0

    @property
    def consumers(self):
        return ["push", "fifo-push", "simple", *self.lite_consumers]

    @property
    def topic_types(self):
        return sorted({topic_type for consumer in self.consumers for topic_type in CONSUMERS[consumer]})

    def resource(self, suffix):
        """Returns the name of this SDK's topic of a type, or of the consumer group of one of its consumers."""
        return f"{self.name.replace('.', '')}-{suffix}"

    def build(self):
        """Returns the command that starts the SDK's application."""
        if self.name == "go":
            return [nodes.CACHE / "go-application"]
        if self.name == "python":
            return [sys.executable, SOURCES / "python_sdk.py"]
        jars = nodes.CACHE / self.name.replace("java", "sdk")
        java = nodes.compiled(jars, "-sourcepath", SOURCES, SOURCES / f"{self.java_class}.java")
        return [*java, "-Xmx128m", self.java_class]


SDKS = [
    Sdk("java-5.0.8", java_class="Application"),
    Sdk("java-5.2.0", ("lite-push",), java_class="WithLitePush"),
    Sdk("java-5.2.2", ("lite-push", "lite-simple"), java_class="WithLiteSimple"),
    Sdk("go", ("lite-push",)),
    Sdk("python", ("lite-push", "lite-simple"), subscription_delay=30),
]
