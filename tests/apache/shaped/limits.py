"""Findings that an SDK causes, and that no server can prevent. They are printed, but do not fail the test."""
import re

# Each pattern matches `SHAPE ENTRANCE CONDITION SDK: FINDING`.
LIMITS = {
    r"single (broker|grpc-port) down (go|python): unchecked": "the SDK reopens a broken telemetry stream only every 5 minutes",
}


def reason(finding):
    """Returns why the SDK causes the finding, or None."""
    return next((text for pattern, text in LIMITS.items() if re.fullmatch(pattern, finding)), None)
