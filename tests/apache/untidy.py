"""Runs the test of irregular clusters from tests/processes/outcomes with the servers of Apache."""
import argparse
import os
import subprocess

# The module `nodes` replaces the environment, and cargo needs that of the user.
ENVIRONMENT = dict(os.environ)

from nodes import FIVE, FOUR, JARS, RMQ, ROOT


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--apache", choices=[FOUR, FIVE], default=FOUR)
    parser.add_argument("--seconds", type=int, default=300, help="for how long to draw clusters; 0 runs the fixed sample")
    parser.add_argument("--seed", type=int, help="the seed of the first cluster")
    options = parser.parse_args()
    settings = {"RMQ_TEST_APACHE": str(JARS[options.apache]), "RMQ_TEST_BINARY": RMQ, "RMQ_UNTIDY_SECONDS": str(options.seconds)}
    if options.seed is not None:
        settings["RMQ_UNTIDY_SEED"] = str(options.seed)
    test = "cargo test --locked --offline --test processes outcomes::untidy::all_commands -- --nocapture"
    raise SystemExit(subprocess.run(test.split(), cwd=ROOT, env=ENVIRONMENT | settings, check=False).returncode)


if __name__ == "__main__":
    main()
