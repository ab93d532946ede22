#!/usr/bin/env python3
"""Takes pictures of the dashboard of real nodes in Chromium.

usage: dashboard_pictures.py SERVER DIRECTORY [SCENE...]

The scenes are `three` (idle, under load, with a node down, during a snapshot, without a quorum, without
contact; also dark and narrow), `one` and `nine`. All of them take about three minutes.
"""

import base64
import contextlib
import http.client
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
from pathlib import Path

# A small log, so that a node that was down needs a snapshot, and a slow transfer, so that it can be seen.
SETTINGS = [
    "--compaction-kept-entries=200", "--compaction-kept-bytes=256KiB", "--compaction-follower-bytes=1MiB",
    "--snapshot-bytes-per-second=256KiB", "--storage-reserve-bytes=16MiB",
]
WIDE, NARROW = 1360, 360


class Browser:
    """Chromium with one tab, controlled through a pipe."""

    def __init__(self, directory):
        names = ["chromium", "chromium-browser", "google-chrome", "chrome"]
        program = next(filter(shutil.which, names), None) or sys.exit("install chromium")
        flags = [
            "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
            "--disable-component-update", "--disable-sync", "--remote-debugging-pipe", "--hide-scrollbars",
            f"--user-data-dir={directory}/profile", *(["--no-sandbox"] if os.geteuid() == 0 else []),
        ]
        # It reads commands from descriptor 3 and responds on descriptor 4.
        command = ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >/dev/null 2>&1', "sh", program, *flags]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.received, self.last_id, self.session = b"", 0, {}
        target = self.call("Target.createTarget", url="about:blank")
        self.session = self.call("Target.attachToTarget", flatten=True, **target)

    def call(self, method, **parameters):
        self.last_id += 1
        request = {"id": self.last_id, "method": method, "params": parameters, **self.session}
        self.process.stdin.write(json.dumps(request).encode() + b"\0")
        self.process.stdin.flush()
        while True:
            while b"\0" not in self.received:
                self.received += self.process.stdout.read1() or sys.exit("chromium has ended")
            message, self.received = self.received.split(b"\0", 1)
            message = json.loads(message)
            if message.get("id") == self.last_id:
                return message["result"] if "result" in message else sys.exit(f"{method}: {message}")

    def evaluate(self, script):
        return self.call("Runtime.evaluate", expression=script, awaitPromise=True)["result"].get("value")

    def wait_for(self, *texts):
        """Waits until the verdict has one of these texts."""
        for _ in range(450):
            verdict = self.evaluate("document.getElementById('verdict')?.innerText") or ""
            if any(text in verdict for text in texts):
                return
            time.sleep(0.2)
        sys.exit(f"the verdict is not one of {texts}: {verdict}")

    def picture(self, path, width=WIDE, theme="light"):
        self.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
        # Some panels grow with the window, up to a limit: begin above it.
        height = 1100
        for _ in range(2):
            self.call("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1,
                      mobile=False)
            self.evaluate("new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))")
            height = self.evaluate("document.body.offsetHeight")
        if self.evaluate("document.documentElement.scrollWidth") > width:
            sys.exit(f"{path.name}: the page is wider than {width} pixels")
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))
        print(path, flush=True)

    def close(self):
        self.process.stdin.close()
        self.process.wait()


class Cluster:
    """Nodes on loopback ports, with the files of `raft-server dev`."""

    def __init__(self, server, directory, count):
        self.server, self.directory, self.processes = server, directory, {}
        self.nodes = range(1, count + 1)
        self.run("dev", "--exit", f"--nodes={count}", f"--dir={directory}")
        for node in self.nodes:
            self.start(node)

    def command(self, *arguments):
        environment = {**os.environ, "RAFT_CLIENT": f"{self.directory}/client.toml"}
        return {"args": [self.server, *arguments], "env": environment}

    def run(self, *arguments):
        return subprocess.run(**self.command(*arguments), check=True, stdout=subprocess.PIPE).stdout

    def start(self, node):
        command = self.command("serve", f"--config={self.directory}/node-{node}.toml", *SETTINGS)
        self.processes[node] = subprocess.Popen(**command, stderr=subprocess.DEVNULL)

    def watch(self, key):
        self.processes[key] = subprocess.Popen(
            **self.command("watch", key), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def kill(self, name):
        process = self.processes.pop(name)
        process.kill()
        process.wait()

    def address(self, node, port):
        return tomllib.loads(Path(f"{self.directory}/node-{node}.toml").read_text())[f"listen_{port}"]

    def leader(self):
        return json.loads(self.run("top", "--interval=0.1", "--output=json"))["leader"]

    def show(self, browser, node):
        browser.call("Page.navigate", url=f"http://{self.address(node, 'http')}/dashboard")
        browser.wait_for("Healthy")

    def close(self):
        for name in list(self.processes):
            self.kill(name)


@contextlib.contextmanager
def load(address):
    """Writes and reads through the port for clients of etcd."""
    ended = threading.Event()

    def client(number):
        connection, sent = http.client.HTTPConnection(address, timeout=5), 0
        while not ended.is_set():
            sent += 1
            body = {"key": base64.b64encode(f"{number}/{sent % 600}".encode()).decode()}
            path = "range" if sent % 4 == 0 else "put"
            if path == "put":
                body["value"] = base64.b64encode(os.urandom(1024)).decode()
            try:
                connection.request("POST", f"/v3/kv/{path}", json.dumps(body))
                connection.getresponse().read()
            except (OSError, http.client.HTTPException):
                connection.close()
                ended.wait(0.1)

    for number in range(6):
        threading.Thread(target=client, args=[number], daemon=True).start()
    try:
        yield
    finally:
        ended.set()


def three(cluster, browser, pictures):
    cluster.show(browser, 1)
    for key in ["jobs", "locks"]:
        cluster.run("lease", "grant", "600")
        cluster.watch(key)
    if cluster.leader() != 3:
        cluster.run("transfer", "3")
    time.sleep(5)
    browser.picture(pictures / "idle.png")
    with load(cluster.address(1, "etcd")):
        time.sleep(18)
        browser.picture(pictures / "load.png")
        browser.picture(pictures / "dark.png", theme="dark")
        cluster.kill(3)
        browser.wait_for("3 does not respond")
        time.sleep(8)
        browser.picture(pictures / "node-down.png")
        browser.picture(pictures / "narrow.png", width=NARROW)
        cluster.start(3)
        browser.wait_for("% received")
        time.sleep(4)
        browser.picture(pictures / "snapshot.png")
        browser.picture(pictures / "medium-dark.png", width=820, theme="dark")
    cluster.kill(2)
    cluster.kill(3)
    browser.wait_for("No leader")
    time.sleep(3)
    browser.picture(pictures / "no-quorum.png")
    cluster.kill(1)
    browser.wait_for("No contact")
    browser.picture(pictures / "no-contact.png")


def one(cluster, browser, pictures):
    cluster.show(browser, 1)
    time.sleep(3)
    browser.picture(pictures / "one.png")


def nine(cluster, browser, pictures):
    cluster.show(browser, 1)
    if cluster.leader() != 5:
        cluster.run("transfer", "5")
    cluster.kill(8)
    browser.wait_for("8 does not respond")
    browser.picture(pictures / "nine.png")
    browser.picture(pictures / "nine-narrow.png", width=NARROW, theme="dark")


def main():
    scenes = {"three": (three, 3), "one": (one, 1), "nine": (nine, 9)}
    if len(sys.argv) < 3 or not set(sys.argv[3:]) <= set(scenes):
        sys.exit(__doc__)
    server, pictures = os.path.abspath(sys.argv[1]), Path(sys.argv[2])
    pictures.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory:
        with contextlib.closing(Browser(directory)) as browser:
            for name in sys.argv[3:] or scenes:
                scene, count = scenes[name]
                with contextlib.closing(Cluster(server, f"{directory}/{name}", count)) as cluster:
                    scene(cluster, browser, pictures)


if __name__ == "__main__":
    main()
