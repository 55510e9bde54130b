"""Findings that the manual names as limits. They are printed, but do not fail the test."""
import re

MASTER_FAILS_WITHOUT_PROXY = r"(2m-2s|pairs) (broker|grpc-port) (down|kill)"
# Each pattern matches `SHAPE ENTRANCE CONDITION SDK: FINDING`.
LIMITS = {
    r"single (broker|grpc-port) down (go|python): unchecked": "the SDK reopens a broken telemetry stream only every 5 minutes",
    rf"{MASTER_FAILS_WITHOUT_PROXY} python: send-failed": "the SDK uses the address of the failed master until its next route",
    rf"{MASTER_FAILS_WITHOUT_PROXY} python: lite-pause": "the SDK asks for a new assignment every 5 s, at a random master of its old route",
    rf"{MASTER_FAILS_WITHOUT_PROXY} go: (late|lite-pause|(send|subscribe)-(slow|failed))": "all calls of the SDK wait while it dials the failed master",
    r"pairs grpc-port down \S+: (split|order)": "the SDK chooses the broker of a key, among those in its route",
}


def reason(finding):
    """Returns why the finding is expected, or None."""
    return next((text for pattern, text in LIMITS.items() if re.fullmatch(pattern, finding)), None)
