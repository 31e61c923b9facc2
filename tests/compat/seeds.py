#!/usr/bin/env python3
"""Writes the requests of the exchanges as seeds for fuzz_api: tests/compat/seeds.py fuzz/corpus/api

Each seed contains at most 3 000 bytes of requests from one file, or a single exchange. Its first byte selects how fuzz_api
delivers the rest. The seeds are part of the tree; run this script after adding exchanges."""
import os
import sys

import exchange

SEED_BYTES = 3000
ADDRESS = "n1:4001"
DELIVERIES = 4


class Recorder(exchange.Player):
    """A player that records requests and receives no responses."""

    def __init__(self):
        super().__init__("", {}, {})
        self.names, self.sent = {}, b""
        self.kept = {}

    def bytes_of(self, text):
        return b"SQLite format 3\0" if text.startswith("@") else super().bytes_of(text)


class Wire:
    def __init__(self, recorder):
        self.recorder = recorder

    def send(self, data):
        self.recorder.sent += data


def requests_of(recorder, exchanges):
    """The request bytes of each exchange. References to earlier responses ({n+1}) are not replaced."""
    for d in exchanges:
        recorder.sent = b""
        for request in d.requests:
            recorder.send(Wire(recorder), ADDRESS, request)
        if b"RECURSIVE" not in recorder.sent:  # fuzz_api passes those over
            yield recorder.sent


def main():
    here = os.path.dirname(os.path.abspath(__file__))
    folder, recorder = sys.argv[1], Recorder()
    exchange.PAUSE_S = 0
    for name, exchanges in exchange.load(os.path.join(here, "exchanges")):
        seeds, seed = [], b""
        for sent in requests_of(recorder, exchanges):
            if seed and len(seed) + len(sent) > SEED_BYTES:
                seeds.append(seed)
                seed = b""
            seed += sent
        for i, data in enumerate(seeds + [seed]):
            with open(os.path.join(folder, f"{name.removesuffix('.txt')}-{i + 1}"), "wb") as f:
                f.write(bytes([(i + len(name)) % DELIVERIES]) + data)


if __name__ == "__main__":
    main()
