#!/usr/bin/env python3
"""Measures the writes a second of three nodes over UDP and over TCP, in alternating turns.

Over TCP both the clients and the peers use it. Fails if TCP has less than half of UDP's writes.
"""

import argparse
import json
import statistics
import subprocess
import sys
import tempfile
from pathlib import Path

RATIO_MIN = 0.5
PREFIXES = {"UDP": [], "TCP": [str(Path(__file__).with_name("over_tcp.sh"))]}

# Writes a second by the number of clients.
Rates = dict[int, float]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, epilog="Further options are passed to `load`.")
    parser.add_argument("load", help="the program `load`")
    parser.add_argument("--turns", type=int, default=3, help="turns of each protocol [default: 3]")
    args, options = parser.parse_known_args()
    if args.turns < 1:
        parser.error("--turns must be at least 1")

    turns: dict[str, list[Rates]] = {protocol: [] for protocol in PREFIXES}
    for turn in range(args.turns):
        # Neither protocol is always the first. TCP begins, so that a missing tool is noticed at once.
        for protocol in sorted(PREFIXES, reverse=turn % 2 == 1):
            rates = measure([*PREFIXES[protocol], args.load, *options])
            turns[protocol].append(rates)
            shown = ", ".join(f"{rate:,.0f} with {clients}" for clients, rate in rates.items())
            print(f"turn {turn + 1}, {protocol}: {shown}", flush=True)
    return report(turns["UDP"], turns["TCP"])


def measure(command: list[str]) -> Rates:
    with tempfile.TemporaryDirectory() as directory:
        figures = Path(directory, "load.json")
        command = [*command, "--writes-only", "--failovers", "0", "--json", str(figures)]
        if subprocess.run(command, stdout=subprocess.DEVNULL, check=False).returncode != 0:
            sys.exit(f"failed: {' '.join(command)}")
        return {case["clients"]: case["operations_per_second"] for case in json.loads(figures.read_text())["cases"]}


def report(udp: list[Rates], tcp: list[Rates]) -> int:
    """Prints the medians, and returns the exit code. A ratio compares the two runs of one turn."""
    print(f"\n{'clients':>8}{'UDP':>10}{'TCP':>10}{'ratio':>8}{'lowest':>8}{'highest':>8}")
    is_met = True
    for clients in udp[0]:
        over_udp, over_tcp = ([rates[clients] for rates in turns] for turns in (udp, tcp))
        ratios = [of_tcp / max(of_udp, 1) for of_udp, of_tcp in zip(over_udp, over_tcp)]
        ratio = statistics.median(ratios)
        print(
            f"{clients:>8}{statistics.median(over_udp):>10,.0f}{statistics.median(over_tcp):>10,.0f}"
            f"{ratio:>8.2f}{min(ratios):>8.2f}{max(ratios):>8.2f}"
        )
        is_met &= ratio >= RATIO_MIN
    if not is_met:
        print(f"FAILED: a ratio is below {RATIO_MIN}", file=sys.stderr)
    return 0 if is_met else 1


if __name__ == "__main__":
    sys.exit(main())
