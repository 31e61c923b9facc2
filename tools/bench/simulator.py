#!/usr/bin/env python3
"""Compares the speed of two builds of rqsim: runs per hour of CPU time, in user and kernel mode.

    tools/bench/simulator.py OLD/build/check/rqsim build/check/rqsim --seeds 20

Both run the same range of seeds in turns, a few seeds at a time, so that other load on the machine affects both
alike. They have done the same work if each run has the same counts of events, faults, requests and evaluations of
oracles, and the same hash. Otherwise the exit status is 1: the same seed then means another workload, and the ratio
needs many more seeds to be reliable.
"""

import argparse
import re
import resource
import subprocess
import sys

SEEDS_PER_TURN = 3
RUN = re.compile(r"^seed=.*", re.MULTILINE)


def cpu_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Build:
    def __init__(self, binary):
        self.binary = binary
        self.runs = []  # the line that each run has printed
        self.seconds = 0.0

    def measure(self, first, last, profile):
        command = [self.binary, "seeds", f"{first}..{last}", "--profile", profile]
        before = cpu_seconds()
        # The exit status is not checked: a few seeds do not reach the lower limits.
        output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout
        self.seconds += cpu_seconds() - before
        runs = RUN.findall(output)
        if not runs or not all(run.endswith(" verdict=ok") for run in runs):
            sys.exit(f"{' '.join(command)} failed:\n{output}")
        self.runs += runs

    def runs_per_hour(self):
        return len(self.runs) * 3600 / self.seconds


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("before", help="rqsim of the older commit")
    parser.add_argument("after", help="rqsim of the newer commit")
    parser.add_argument("--seeds", type=int, default=20)
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument("--profile", default="all")
    options = parser.parse_args()

    before, after = Build(options.before), Build(options.after)
    end = options.first + options.seeds
    for first in range(options.first, end, SEEDS_PER_TURN):
        for build in before, after:
            build.measure(first, min(first + SEEDS_PER_TURN, end) - 1, options.profile)
    for build in before, after:
        print(f"{build.binary}: {len(build.runs)} runs in {build.seconds:.1f} CPU seconds, {build.runs_per_hour():.0f} per hour")
    print(f"ratio {after.runs_per_hour() / before.runs_per_hour():.2f}")
    different = [old for old, new in zip(before.runs, after.runs, strict=True) if old != new]
    if different:
        sys.exit(f"{len(different)} runs differ in their counts or hash; the first: {different[0].split(' nodes=')[0]}")
    print("all runs have the same counts and the same hash")


if __name__ == "__main__":
    main()
