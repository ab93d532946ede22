#!/usr/bin/env python3
"""Runs a program in the place of etcd in two deployments, with nothing else changed.

Under kubeadm, three members and then one are also restored from a snapshot, with the commands of Kubernetes' manual
("Operating etcd clusters for Kubernetes").

usage: deployments.py PATH_OF_RAFT_SERVER

kubeadm and the control plane are taken from KUBERNETES_BIN or from PATH, etcdctl, etcdutl and nft from PATH. With
etcd as the argument, the run is a control.
"""

import http.client
import json
import os
import re
import shutil
import ssl
import sys
from pathlib import Path

sys.dont_write_bytecode = True
from kubernetes import KINDS, Collection, ControlPlane, Load, await_pods, check_hashes, check_watch, find_kubernetes
from trial import Failure, Store, Trial, find_programs, run, server_argument

NO_UDP = "table inet trial { chain input { type filter hook input priority 0; meta l4proto udp drop; }; }"
PODS = 5


class KubeadmStore(Store):
    """Three machines that drop UDP. The first member starts alone and the others join as learners, as with kubeadm."""

    def __init__(self, trial: Trial, server: str) -> None:
        self.trial = trial
        self.program = trial.directory / "etcd"
        self.program.symlink_to(server)
        self.addresses = {node: f"10.0.0.{node}:2379" for node in self.NODES}
        self.commands: dict[int, list[str]] = {}
        pki = trial.directory / "cp1/pki"
        self.ca = pki / "etcd/ca.crt"
        self.certificate, self.key = pki / "apiserver-etcd-client.crt", pki / "apiserver-etcd-client.key"
        trial.output(["sh", "-ec", ("ip link add switch type bridge; ip address add 10.0.0.100/24 dev switch; "
                                   "ip link set switch up")])
        for node in self.NODES:
            self.add_machine(node)
        self.found()
        for node in self.NODES[1:]:
            self.join(node)

    def found(self) -> None:
        """Starts a new cluster of one member."""
        self.write_manifest(1, {})
        shutil.rmtree(self.data_directory(1), ignore_errors=True)
        self.start(1)
        self.await_nodes()

    def add_machine(self, node: int) -> None:
        self.trial.start(f"machine-{node}", ["unshare", "--net", "sleep", "infinity"])
        holder = self.trial.processes[f"machine-{node}"].pid
        self.trial.until("a namespace", 10, lambda: Path(f"/proc/{holder}/comm").read_text() == "sleep\n")
        self.trial.output(["sh", "-ec", (f"ip link add link{node} type veth peer eth0 netns {holder}; "
                                        f"ip link set link{node} master switch up")])
        self.trial.output(self.on(node, "sh", "-ec", f"ip link set lo up; ip link set eth0 up; "
                                                     f"ip address add 10.0.0.{node}/24 dev eth0"))
        self.trial.output(self.on(node, PROGRAMS["nft"], NO_UDP))

    def on(self, node: int, *command: str) -> list[str]:
        return ["nsenter", f"--target={self.trial.processes[f'machine-{node}'].pid}", "--net", *command]

    def write_manifest(self, node: int, joining: dict[str, str]) -> None:
        """Lets kubeadm issue certificates and write the pod of a member, and takes the command from that."""
        home = self.trial.directory / f"cp{node}"
        (home / "pki/etcd").mkdir(parents=True, exist_ok=True)
        arguments = [{"name": name, "value": value} for name, value in joining.items()]
        documents = [
            {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": f"10.0.0.{node}"},
             "nodeRegistration": {"name": f"cp{node}", "criSocket": "unix:///none"}},
            {"kind": "ClusterConfiguration", "kubernetesVersion": "v1.34.0", "certificatesDir": str(home / "pki"),
             "etcd": {"local": {"dataDir": str(home / "data"), "extraArgs": arguments}}},
        ]
        (home / "kubeadm.yaml").write_text(
            "\n---\n".join(json.dumps({"apiVersion": "kubeadm.k8s.io/v1beta4", **it}) for it in documents))
        if node != 1:
            for file in (self.ca, self.ca.with_suffix(".key")):
                shutil.copy(file, home / "pki/etcd")
        for phase in ("etcd-ca", "etcd-server", "etcd-peer", "apiserver-etcd-client"):
            self.trial.output([PROGRAMS["kubeadm"], "init", "phase", "certs", phase, "--config", home / "kubeadm.yaml"])
        self.trial.output(
            [PROGRAMS["kubeadm"], "--rootfs", home, "init", "phase", "etcd", "local", "--config", "/kubeadm.yaml"])
        manifest = (home / "etc/kubernetes/manifests/etcd.yaml").read_text()
        self.commands[node] = [str(self.program), *re.findall(r"^    - (--.*)", manifest, re.MULTILINE)]

    def start(self, node: int) -> None:
        self.trial.start(f"node-{node}", self.on(node, *self.commands[node]))

    def stop_all(self) -> None:
        for node in self.running():
            self.trial.kill(f"node-{node}")

    def start_all(self, nodes: list[int]) -> None:
        for node in nodes:
            self.start(node)
        self.await_nodes()

    def data_directory(self, node: int) -> str:
        return next(it for it in self.commands[node] if it.startswith("--data-dir=")).removeprefix("--data-dir=")

    def save_snapshot(self) -> None:
        pki = self.ca.parent
        self.trial.output(self.on(
            1, "env", "ETCDCTL_API=3", PROGRAMS["etcdctl"], "--endpoints=https://127.0.0.1:2379", f"--cacert={self.ca}",
            f"--cert={pki}/server.crt", f"--key={pki}/server.key", "snapshot", "save", "snapshot.db"))
        self.trial.output([PROGRAMS["etcdutl"], "--write-out=table", "snapshot", "status", "snapshot.db"])

    def restore_snapshot(self, in_place: bool) -> None:
        """Restores and starts the members that run. Their commands stay as they are, except for a new directory."""
        nodes = self.running()
        self.stop_all()
        peers = {node: f"https://10.0.0.{node}:2380" for node in nodes}
        for node in nodes:
            old = self.data_directory(node)
            new = old if in_place else f"{old}-of-{len(nodes)}"
            if in_place:
                shutil.rmtree(old)
            # For several members the manual refers to etcd's, which adds these flags. Without them each is a cluster.
            membership = [] if len(nodes) == 1 else [
                "--name", f"cp{node}", "--initial-cluster", ",".join(f"cp{it}={url}" for it, url in peers.items()),
                "--initial-cluster-token", "etcd-cluster-1", "--initial-advertise-peer-urls", peers[node]]
            self.trial.output(
                [PROGRAMS["etcdutl"], "--data-dir", new, "snapshot", "restore", "snapshot.db", *membership])
            self.commands[node] = [f"--data-dir={new}" if it == f"--data-dir={old}" else it
                                   for it in self.commands[node]]
        self.start_all(nodes)

    def join(self, node: int) -> None:
        # etcd refuses a change until all members have been connected for five seconds.
        printed = self.trial.until("a new member", 30, lambda: self.etcdctl(
            "member", "add", f"cp{node}", f"--peer-urls=https://10.0.0.{node}:2380", "--learner"), interval=0.5)
        variables = dict(re.findall(r'^(ETCD_\w+)="(.*)"', printed, re.MULTILINE))
        self.write_manifest(node, {
            "initial-cluster": variables["ETCD_INITIAL_CLUSTER"],
            "initial-cluster-state": variables["ETCD_INITIAL_CLUSTER_STATE"]})
        self.start(node)
        self.trial.until("a promotion", 60, lambda: self.etcdctl(
            "member", "promote", self.member_id(node), without=node), interval=0.5)
        self.await_nodes()

    def replace(self, node: int) -> None:
        self.trial.kill(f"node-{node}")
        shutil.rmtree(self.data_directory(node))
        self.trial.until("a removal", 30, lambda: self.etcdctl("member", "remove", self.member_id(node)), interval=0.5)
        self.join(node)

    def member_id(self, node: int) -> str:
        for line in self.etcdctl("member", "list", without=node).splitlines():
            if f" https://10.0.0.{node}:2380," in line:
                return line.split(",")[0]
        raise Failure(f"cp{node} is not listed")

    def etcdctl(self, *arguments: str, without: int = 0) -> str:
        endpoints = ",".join(f"https://{self.addresses[node]}" for node in self.running() if node != without)
        return str(self.trial.output([
            PROGRAMS["etcdctl"], "--endpoints", endpoints, "--cacert", self.ca, "--cert", self.certificate,
            "--key", self.key, *arguments]))

    def apiserver_flags(self) -> list[str]:
        return ["--etcd-servers=" + ",".join(f"https://{self.addresses[node]}" for node in self.running()),
                f"--etcd-cafile={self.ca}", f"--etcd-certfile={self.certificate}", f"--etcd-keyfile={self.key}"]

    def connect(self, address: str) -> http.client.HTTPConnection:
        tls = ssl.create_default_context(cafile=self.ca)
        tls.load_cert_chain(self.certificate, self.key)
        return http.client.HTTPSConnection(address, timeout=10, context=tls)

    def probe(self, node: int, path: str) -> str:
        """Asks as the kubelet does. An error status is a failure."""
        fetch = "import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1], timeout=5).status)"
        return str(self.trial.output(self.on(node, sys.executable, "-c", fetch, f"http://127.0.0.1:2381{path}")))


def with_kubeadm(trial: Trial, store: KubeadmStore) -> None:
    probes = [store.probe(node, path) for node in store.NODES for path in ("/livez", "/readyz")]
    trial.check("kubeadm's members pass their probes, without UDP", set(probes) == {"200"},
                f"{len(store.commands[1]) - 1} flags; after {trial.age():.0f} s")
    api = ControlPlane(trial, store, PROGRAMS)
    api.kubectl("create", "deployment", "web", "--image=none", f"--replicas={PODS}")
    await_pods(trial, api, "a deployment gets its pods", PODS)
    api.kubectl("create", "namespace", "load")
    collections = [Collection(api, kind) for kind in KINDS]
    load = Load(trial, store, collections)
    load.write_all("created", Collection.create)
    before = store.member_id(1)
    store.replace(1)
    listed = store.etcdctl("member", "list").splitlines()
    trial.check("the founder is replaced with etcdctl alone",
                store.member_id(1) != before and [line.count(", started, ") for line in listed] == [1, 1, 1],
                f"{before} by {store.member_id(1)}")
    load.write_all("updated", Collection.update)
    load.write_all("deleted", Collection.delete)
    for collection in collections:
        check_watch(trial, collection)
    check_hashes(trial, store)

    check_restores(trial, store, api)
    check_hashes(trial, store)
    api.stop()
    store.stop_all()
    store.found()
    api.start()
    check_restores(trial, store, api)


def check_restores(trial: Trial, store: KubeadmStore, api: ControlPlane) -> None:
    """The manual knows two ways: into the deleted data directory, and into a new one."""
    nodes = store.running()
    for in_place, way in ((True, "same"), (False, "new")):
        saved, lost, later = (f"{way}-{name}" for name in ("saved", "lost", "later"))
        api.kubectl("create", "configmap", saved)
        store.save_snapshot()
        api.kubectl("delete", "configmap", saved)
        api.kubectl("create", "configmap", lost)
        api.stop()
        store.restore_snapshot(in_place)
        api.start()
        api.kubectl("create", "configmap", later)
        # The next start must not go back to the snapshot again.
        api.stop()
        store.stop_all()
        store.start_all(nodes)
        api.start()
        found = api.names("configmaps") & {saved, lost, later}
        members = store.etcdctl("member", "list").splitlines()
        trial.check(f"a cluster of {len(nodes)} is restored into the {way} directory",
                    found == {saved, later} and len(members) == len(nodes),
                    f"objects: {', '.join(sorted(found))}; members: {len(members)}")


def with_variables(trial: Trial, program: Path) -> None:
    """One member as a container image starts it: variables alone, a password, and no TLS."""
    url = "http://10.0.0.100:2379"
    variables = {
        "ETCD_NAME": "only", "ETCD_DATA_DIR": "only.etcd", "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379",
        "ETCD_ADVERTISE_CLIENT_URLS": url, "ETCD_AUTO_COMPACTION_MODE": "revision",
        "ETCD_AUTO_COMPACTION_RETENTION": "1000", "ETCD_QUOTA_BACKEND_BYTES": "4294967296",
        "ETCD_SNAPSHOT_COUNT": "50000"}

    def etcdctl(*arguments: str) -> str:
        return str(trial.output([PROGRAMS["etcdctl"], "--endpoints", url, *arguments]))

    def refusal(*arguments: str) -> str:
        try:
            etcdctl(*arguments)
        except Failure as failure:
            return str(failure).splitlines()[-1]
        return ""

    trial.start("only", [program], variables)
    trial.until("a member", 30, lambda: etcdctl("member", "list"))
    etcdctl("user", "add", "root:secret")
    etcdctl("auth", "enable")
    etcdctl("--user", "root:secret", "put", "key", "value")
    trial.kill("only")
    trial.start("only", [program], variables)
    value = trial.until("a read", 30, lambda: etcdctl("--user", "root:secret", "get", "key", "--print-value-only"))
    trial.check("a member from variables keeps its data and user", value == "value", "after a kill")
    refusals = [refusal("get", "key"), refusal("--user", "root:wrong", "get", "key")]
    trial.check("it refuses a client without the password", all("etcdserver: " in it for it in refusals), refusals)


def steps(trial: Trial, store: KubeadmStore) -> None:
    with_kubeadm(trial, store)
    with_variables(trial, store.program)


if __name__ == "__main__":
    SERVER = server_argument()
    os.environ["PATH"] += os.pathsep + "/usr/sbin"
    PROGRAMS = find_kubernetes("kubeadm") | find_programs(
        ["etcdctl", "etcdutl", "nft", "nsenter"], None,
        "`make acceptance TRIALS=etcd-deployments` builds or installs them.")
    run(SERVER, steps, KubeadmStore)
