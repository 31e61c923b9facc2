"""Waiting with a time limit."""
import contextlib
import os
import time

from .client import NETWORK_ERRORS


def until(condition, description, limit_s=30, ignore=()):
    """Returns the first true value of condition(). description: the text of the failure, or a function that returns it."""
    end = time.monotonic() + limit_s
    while True:
        with contextlib.suppress(*ignore):
            if value := condition():
                return value
        if time.monotonic() > end:
            raise AssertionError(f"not within {limit_s} s: {description() if callable(description) else description}")
        time.sleep(0.02)


def eventually(condition, description, limit_s=30):
    """Like until(), for nodes that may be starting: a failed request or an incomplete response counts as false."""
    return until(condition, description, limit_s, (*NETWORK_ERRORS, KeyError, ValueError))


def in_time(seconds, limit_s):
    """For assertions on elapsed time. A busy machine can exceed any limit, so it applies only with --slow, where tests run alone."""
    return seconds < limit_s or not os.environ.get("RQ_TIME_LIMITS")
