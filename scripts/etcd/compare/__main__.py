"""Compares running servers. compare.sh starts them and describes the variables."""

import os
import random
import sys

import commands
import permitted
from members import Member
from random_run import RandomRun


def main(part, etcd_url, our_urls):
    etcd = Member(etcd_url)
    ours = [Member(url) for url in our_urls.split(",")]
    extra_write = os.environ.get("EXTRA_WRITE") == "1"
    if part == "commands":
        differences = commands.compare(etcd, ours, extra_write)
    elif part == "random":
        seed = int(os.environ.get("SEED") or random.getrandbits(32))
        count = int(os.environ.get("REQUESTS") or 100_000)
        print(f"random: SEED={seed} REQUESTS={count}")
        differences = RandomRun(etcd, ours, seed).compare(count, extra_write)
    else:
        sys.exit(f"PARTS has `{part}`, which is neither `commands` nor `random`")
    permitted.print_uses()
    print(f"{part}: {differences} differences that are not permitted")
    return 1 if differences else 0


sys.exit(main(*sys.argv[1:]))
