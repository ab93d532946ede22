"""A cluster of one node with a quota, on loopback, whose store grows until it is full."""

import base64
import http.client
import json
import os
import re
import threading
from typing import Any

from machines import MIB, fetch
from trial import Trial  # type: ignore[import-not-found]  # machines puts it on the path

HTTP = "127.0.0.1:8080"
ETCD = "127.0.0.1:2379"
QUOTA_MIB = 300
# Each has a mebibyte. The alert on fragmentation ignores stores with less than 100 in use.
KEYS = 120


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def call(path: str, **request: object) -> dict[str, Any]:
    return dict(json.loads(fetch(f"http://{ETCD}/v3/{path}", json.dumps(request).encode())))


class Single:
    def __init__(self, trial: Trial, program: str) -> None:
        self.ended, self.puts, self.compacted = threading.Event(), 0, 0
        cluster = "0123456789abcdef" * 2
        trial.output([program, "cert", "ca", "--out", "authority", "--cluster-id", cluster])
        trial.output([program, "cert", "node", "1", "--host", "127.0.0.1"])
        trial.start("single", [
            program, "serve", "--cluster-id", cluster, "--node-id=1", "--data-dir=single", "--bootstrap",
            "--members=1=127.0.0.1:7010/127.0.0.1:7011", "--tls-ca=authority/ca.pem",
            "--tls-certificate=node-1/node.pem", "--tls-key=node-1/node.key", f"--listen-http={HTTP}",
            f"--listen-etcd={ETCD}", "--etcd-security=plain", f"--quota-bytes={QUOTA_MIB}MiB",
        ])
        trial.until("the single node", 60, lambda: fetch(f"http://{HTTP}/readyz"))

    def put(self) -> None:
        call("kv/put", key=encoded(b"k%03d" % (self.puts % KEYS)), value=encoded(os.urandom(MIB)))
        self.puts += 1

    def fill(self) -> None:
        """Replaces values until the store is almost full. It shrinks a little when it writes table files."""
        while int(re.findall(r"(?m)^etcd_mvcc_db_total_size_in_bytes (\d+)", fetch(f"http://{HTTP}/metrics"))[0]) < (
            0.97 * QUOTA_MIB * MIB
        ):
            self.put()

    def read_slowly(self) -> None:
        """Begins to read all keys. Their revision, and so all later ones, stay on the disk until `repair`."""
        while self.puts < KEYS:
            self.put()
        connection = http.client.HTTPConnection(ETCD, timeout=60)
        connection.request("POST", "/v3/kv/range", json.dumps({"key": encoded(b"k"), "range_end": encoded(b"l")}))
        response = connection.getresponse()

        def read() -> None:
            while not self.ended.wait(1) and response.read(MIB // 2):
                pass
            connection.close()

        threading.Thread(target=read, daemon=True).start()

    def compact(self) -> None:
        """To compact the same revision again is an error."""
        if self.compacted != self.puts:
            call("kv/compaction", revision=call("maintenance/status")["header"]["revision"])
            self.compacted = self.puts

    def repair(self) -> None:
        self.ended.set()
        self.compact()
