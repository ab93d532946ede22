"""Machines that are network and mount namespaces, and clusters that are installed on them.

A machine has an address, a disk for /var/lib/raft-server, and overlays of /etc, /usr and /var, so
nothing outside of the trial changes. With KEEP_DIRECTORY=1 the logs are kept.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parent.parent
sys.path.append(str(HERE.parent / "etcd"))
from trial import FAULTS, Failure, Trial, find_programs

DATA = "/var/lib/raft-server"
MIB = 1 << 20
DISK_MIB = 8192
# Several nodes share few cores here. Elections that no fault has caused would disturb the checks.
TIMING = 'election_timeout = "1s"\n'


def run(programs, steps):
    """Calls `steps(trial)` in new namespaces, whose end kills all processes, and exits."""
    tools = find_programs(
        ["unshare", "nsenter", "setpriv", "ip", "curl", "openssl", "strace", *programs],
        "/usr/sbin", "Debian has them in util-linux, iproute2 and packages of their names.")
    if os.geteuid() != 0:
        sys.exit("run this as root: it mounts file systems, and runs nodes as another user")
    if os.getpid() != 1:
        flags = ["--net", "--pid", "--mount-proc", "--kill-child"]
        os.execv(tools["unshare"], ["unshare", *flags, sys.executable, *sys.argv])
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    trial = Trial()
    trial.environment["PATH"] += ":/usr/sbin"
    try:
        trial.output(["sh", "-ec", "ip link set lo up; ip link add switch type bridge; "
                      "ip address add 10.0.0.254/16 dev switch; ip link set switch up"])
        steps(trial)
    except FAULTS as fault:
        trial.check("the run is complete", False, fault)
    finally:
        trial.end()
    print(f"{trial.misses} failed" if trial.misses else "all passed", f"in {trial.age():.0f} s")
    sys.exit(1 if trial.misses else 0)


def fetch(url, body=None):
    """The body of a response. Proxies of the caller are not used."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, body, 10) as response:
        return response.read().decode()


class Machine:
    """A machine with the program installed as /usr/bin/raft-server."""

    def __init__(self, trial, number, program):
        self.trial, self.address, self.link = trial, f"10.0.0.{number}", f"port{number}"
        self.home = trial.directory / "homes" / self.address
        self.layers = trial.directory / "layers" / self.address
        self.journal = trial.directory / f"journal-{number}.log"
        self.home.mkdir(parents=True)
        self.journal.write_text("")
        trial.start(self.link, ["unshare", "--net", "--mount", "sleep", "infinity"])
        self.holder = trial.processes[self.link].pid
        trial.until("a machine", 30, lambda: Path(f"/proc/{self.holder}/comm").read_text() == "sleep\n")
        trial.output(["sh", "-ec", f"ip link add {self.link} type veth peer eth0 netns {self.holder}; "
                      f"ip link set {self.link} master switch up"])
        self.shell(f"""
            ip link set lo up; ip address add {self.address}/16 dev eth0; ip link set eth0 up
            for top in etc usr var; do
                layer={self.layers}/$top
                mkdir -p $layer/upper $layer/work
                mount -t overlay overlay -o lowerdir=/$top,upperdir=$layer/upper,workdir=$layer/work /$top
            done
            mount -t tmpfs tmpfs /run
            rm -rf /etc/raft-server /etc/systemd/system/raft-server.service*
            mkdir -p /run/systemd/system /etc/systemd/system {DATA}
            install {program} /usr/bin/raft-server""")
        self.new_disk()

    def command(self, script):
        return ["nsenter", f"--target={self.holder}", "--net", "--mount", "env", f"--chdir={self.home}",
                f"HOME={self.home}", f"JOURNAL={self.journal}", "RAFT_CLIENT=admin/client.toml",
                f"PATH={HERE}/stand-ins:/usr/bin:/usr/sbin:/bin:/sbin:{self.trial.environment['PATH']}",
                "bash", "-euo", "pipefail", "-c", script]

    def shell(self, script):
        """Runs commands as root in the home directory, and returns what they printed."""
        done = subprocess.run(self.command(script), stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=240, env=self.trial.environment)
        with open(self.trial.directory / "transcript.log", "a") as transcript:
            transcript.write(f"{self.address}# {script.strip()}\n{done.stdout[:4000]}{done.stderr}\n")
        if done.returncode != 0:
            raise Failure(f"{self.address}: `{script.strip()}` exited with {done.returncode}: "
                          f"{done.stdout[-1000:]}{done.stderr[-1000:]}")
        return done.stdout

    def refusal(self, script):
        """What a command printed that must fail."""
        return self.shell(f"if {script} 2>&1; then exit 1; fi")

    def new_disk(self):
        """Mounts an empty disk in the place of the present one."""
        self.shell(f"! mountpoint -q {DATA} || umount {DATA}; "
                   f"mount -t tmpfs -o size={DISK_MIB}m,mode=700 tmpfs {DATA}")

    def leave_free(self, mebibytes):
        """Changes the size of the disk, so that this much of it is free."""
        used = int(self.shell(f"df --output=used -B1 {DATA}").split()[-1])
        self.shell(f"mount -o remount,size={used + int(mebibytes * MIB)} {DATA}")

    def pid(self):
        return int(self.shell("cat /run/raft-server.pid"))

    def is_running(self):
        return Path(f"/proc/{self.holder}/root/run/raft-server.pid").exists()

    def crash(self):
        os.kill(self.pid(), signal.SIGKILL)
        self.trial.until("the end of a node", 30, lambda: not self.is_running())

    def damage_store(self):
        """Overwrites a part of a value in a file, and restarts with the corruption check. Needs etcd's API in plain text."""
        self.shell(f"""value=$(head -c 16384 /dev/urandom | base64 -w0)
            curl --silent --fail -d '{{"key": "AQ==", "value": "'$value'"}}' http://127.0.0.1:2379/v3/kv/put
            systemctl stop raft-server
            file=$(ls -S {DATA}/store/db*/*.sst | head -1)
            printf damage | dd of="$file" bs=1 seek=4000 conv=notrunc
            sed -i '1i corruption_check_at_start = true' /etc/raft-server/node.toml
            systemctl start raft-server""")

    def delay_syncs(self, milliseconds):
        """Makes every sync of the running node take this much longer, until `end_delay`."""
        self.delay("fsync,fdatasync", milliseconds)

    def delay(self, calls, milliseconds):
        """The same for other system calls."""
        self.trial.start(f"delay-{self.link}", [
            "strace", "-f", "-qq", "-o", "/dev/null", "-p", str(self.pid()), "-e", f"trace={calls}",
            "-e", f"inject={calls}:delay_enter={milliseconds}ms"])

    def end_delay(self):
        self.trial.kill(f"delay-{self.link}")

    def status(self):
        return json.loads(fetch(f"http://{self.address}:8080/v1/status"))

    def await_ready(self):
        self.trial.until(f"/readyz of {self.address}", 90, lambda: fetch(f"http://{self.address}:8080/readyz"))

    def remove(self):
        if self.is_running():
            self.crash()
        self.trial.output(["ip", "link", "delete", self.link])
        self.trial.kill(self.link)
        shutil.rmtree(self.home)
        shutil.rmtree(self.layers)


class Cluster:
    """Nodes 1 to 3, set up as the manual does it, and the machine of their operator.

    With `old_program` the nodes run the last release.
    """

    def __init__(self, trial, program, offset=0, settings="", old_program=None):
        self.trial = trial
        self.operator = Machine(trial, offset + 100, program)
        self.nodes = {node: Machine(trial, offset + node, old_program or program) for node in (1, 2, 3)}
        addresses = ",".join(machine.address for machine in self.nodes.values())
        self.operator.shell(f"raft-server init --nodes {addresses} --http 0.0.0.0:8080 --out .")
        for node, machine in self.nodes.items():
            config = self.operator.home / f"node-{node}" / "node.toml"
            config.write_text(TIMING + settings + config.read_text())
            self.operator.shell(f"scp -rp node-{node} {machine.address}:")
            machine.shell(f"node-{node}/install.sh --bootstrap")
        self.await_ready()

    def await_ready(self):
        for machine in self.nodes.values():
            machine.await_ready()

    def lead(self, node):
        """Makes a node the leader."""
        def leads():
            if self.nodes[node].status()["role"] == "leader":
                return True
            self.operator.shell(f"raft-server transfer {node}")
        self.trial.until(f"node {node} as the leader", 60, leads, 0.5)

    def reissue(self, certificate, seconds):
        """A certificate like one on the operator's machine that expires in `seconds`, as PEM."""
        return self.operator.shell(f"""
            work=$(mktemp -d -p .); touch $work/index; openssl rand -hex 8 >$work/serial
            printf '%s\\n' '[ca]' default_ca=own '[own]' database=$work/index serial=$work/serial \\
                new_certs_dir=$work default_md=sha256 policy=any copy_extensions=copy '[any]' \\
                commonName=optional >$work/config
            openssl req -new -key {certificate.removesuffix('.pem')}.key -subj /CN=short -out $work/request \\
                -addext "subjectAltName=$(openssl x509 -in {certificate} -text | grep -o 'URI:raft[^,]*')"
            openssl ca -batch -notext -config $work/config -in $work/request \\
                -cert authority/ca.pem -keyfile authority/ca.key \\
                -startdate $(date -u -d '30 days ago' +%y%m%d%H%M%SZ) \\
                -enddate $(date -u -d '{seconds} seconds' +%y%m%d%H%M%SZ)
            rm -r $work""")

    def expire(self, node, seconds):
        """Gives a node a certificate that expires in `seconds`."""
        text = self.reissue(f"node-{node}/node.pem", seconds)
        self.nodes[node].shell(f"echo '{text}' >/etc/raft-server/node.pem")

    def remove(self):
        for machine in [self.operator, *self.nodes.values()]:
            machine.remove()
