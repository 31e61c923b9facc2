#!/usr/bin/env python3
"""Compares the speed of two builds of rqsim: simulated client requests per CPU second.

    tools/bench/simulator.py OLD/build/sim/rqsim build/sim/rqsim --seeds 200

Both run the same range of seeds in turns, a few seeds at a time, so that other load on the machine affects both
alike. A request counts whether it succeeded, failed or has an unknown result. The same seed number can mean another
workload in another commit, so use enough seeds.
"""

import argparse
import re
import resource
import subprocess
import sys

SEEDS_PER_TURN = 10
SUMS = re.compile(r"(\d+) violations, .* requests ok (\d+), failed (\d+), unknown (\d+)")


def cpu_seconds():
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


def measure(binary, first, last, profile):
    """Returns the requests and the CPU seconds of a range of seeds."""
    command = [binary, "seeds", f"{first}..{last}", "--profile", profile, "--quiet"]
    before = cpu_seconds()
    # The exit status is not checked: a few seeds do not reach the lower limits.
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False).stdout
    sums = SUMS.search(output)
    if not sums or int(sums[1]):
        sys.exit(f"{' '.join(command)} failed:\n{output[:2000]}")
    return sum(map(int, sums.groups()[1:])), cpu_seconds() - before


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("before", help="rqsim of the older commit")
    parser.add_argument("after", help="rqsim of the newer commit")
    parser.add_argument("--seeds", type=int, default=200)
    parser.add_argument("--first", type=int, default=1)
    parser.add_argument("--profile", default="swarm")
    options = parser.parse_args()

    binaries = [options.before, options.after]
    turns = [[], []]
    end = options.first + options.seeds
    for first in range(options.first, end, SEEDS_PER_TURN):
        for binary, results in zip(binaries, turns):
            results.append(measure(binary, first, min(first + SEEDS_PER_TURN, end) - 1, options.profile))
    rates = []
    for binary, results in zip(binaries, turns):
        requests, seconds = map(sum, zip(*results))
        rates.append(requests / seconds)
        print(f"{binary}: {requests} requests in {seconds:.1f} CPU seconds, {rates[-1]:.0f} per second")
    print(f"ratio {rates[1] / rates[0]:.2f}")


if __name__ == "__main__":
    main()
