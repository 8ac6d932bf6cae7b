"""Stands in for the machines of a cluster: kubelets, the provisioner of volumes, and DNS. Each pod of one namespace is a process."""

import base64
import contextlib
import datetime
import functools
import http.client
import itertools
import os
import shlex
import subprocess
import threading
import time
import traceback
from collections.abc import Callable
from pathlib import Path

from commands import HERE, LOGS, WORK, Object, run
from control_plane import ControlPlane

# Two machines in each zone. Azure names zones like the last one.
ZONES = {f"machine-{number}": zone for number, zone in enumerate(["a", "b", "3"] * 2)}
HOSTS = WORK / "hosts"
VOLUMES = WORK / "volumes"
PODS = WORK / "pods"


@functools.cache
def add_machines(plane: ControlPlane) -> None:
    """Once for all namespaces."""
    run("ip", "link", "add", "pods", "address", "02:00:00:00:00:01", "type", "bridge")
    run("ip", "address", "add", "10.244.0.1/24", "dev", "pods")
    run("ip", "link", "set", "pods", "up")
    HOSTS.touch(0o644)
    for name, zone in ZONES.items():
        capacity = {"cpu": "8", "memory": "32Gi", "pods": "20"}
        plane.call("POST", "/api/v1/nodes", {
            "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": zone}},
            "status": {"capacity": capacity, "allocatable": capacity, "conditions": [{"type": "Ready", "status": "True"}]},
        })


class Kubelet:
    def __init__(self, plane: ControlPlane, namespace: str) -> None:
        self.plane, self.namespace = plane, namespace
        self.core = f"/api/v1/namespaces/{namespace}"
        self.pods: dict[str, Pod] = {}
        self.numbers = itertools.count(2)
        # The ready addresses of each Service.
        self.endpoints: dict[str, list[str]] = {}
        # What should not have happened: crashes, kills, and errors of this stand-in.
        self.problems: list[str] = []

    def start(self) -> None:
        add_machines(self.plane)
        self.spawn(self.reconcile)

    def spawn(self, work: Callable[[], None]) -> None:
        def guarded() -> None:
            try:
                work()
            except Exception:
                self.problems.append(traceback.format_exc())

        threading.Thread(target=guarded, daemon=True).start()

    def reconcile(self) -> None:
        while True:
            self.provide_volumes()
            for pod in self.plane.items(f"{self.core}/pods"):
                uid = pod["metadata"]["uid"]
                if uid not in self.pods and "nodeName" in pod["spec"]:
                    self.pods[uid] = Pod(self, pod, next(self.numbers))
                    self.spawn(functools.partial(self.run_pod, self.pods[uid]))
                if uid in self.pods and "deletionTimestamp" in pod["metadata"]:
                    self.pods[uid].deleted.set()
            self.publish_names()
            time.sleep(0.25)

    def run_pod(self, pod: "Pod") -> None:
        pod.live()

    def provide_volumes(self) -> None:
        for claim in self.plane.items(f"{self.core}/persistentvolumeclaims"):
            metadata = claim["metadata"]
            folder = VOLUMES / metadata["uid"]
            if not folder.exists():
                (folder / "lost+found").mkdir(0o700, parents=True)
                self.plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": folder.name}, "spec": {
                    "capacity": claim["spec"]["resources"]["requests"],
                    "accessModes": claim["spec"]["accessModes"],
                    "hostPath": {"path": str(folder)},
                    "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
                }})

    def publish_names(self) -> None:
        """Like the DNS of a cluster, names only those pods that the controller of endpoints has published."""
        lines, endpoints = ["127.0.0.1 localhost"], dict[str, list[str]]()
        for each in self.plane.items(f"/apis/discovery.k8s.io/v1/namespaces/{self.namespace}/endpointslices"):
            service = each["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in each["endpoints"] or []:
                if endpoint["conditions"]["ready"]:
                    endpoints.setdefault(service, []).append(endpoint["addresses"][0])
                    if "hostname" in endpoint:
                        lines.append(f"{endpoint['addresses'][0]} {endpoint['hostname']}.{service}.{self.namespace}.svc.cluster.local")
        self.endpoints = endpoints
        # Pods have mounted this file, so it is overwritten in place, and always with the same length.
        with open(HOSTS, "r+") as file:
            file.write(("\n".join(lines) + "\n").ljust(4095) + "\n")


class Pod:
    def __init__(self, kubelet: Kubelet, pod: Object, number: int) -> None:
        self.kubelet, self.number = kubelet, number
        self.metadata, self.spec = pod["metadata"], pod["spec"]
        (self.container,) = self.spec["containers"]
        self.name: str = self.metadata["name"]
        self.path = f"{kubelet.core}/pods/{self.name}"
        # A pod never gets the address of its predecessor.
        self.address = f"10.244.0.{number}"
        self.folder = PODS / str(number)
        self.deleted = threading.Event()
        # When it first became ready, and when it was told to stop.
        self.ready_at: float | None = None
        self.stopped_at: float | None = None

    def live(self) -> None:
        self.prepare()
        self.report(ready=False)
        with open(LOGS / f"{self.name}.{self.number}.log", "ab") as log:
            process = subprocess.Popen([HERE / "container", self.folder, *self.container["command"]], stdout=log, stderr=log)
        self.probe_until_deleted(process)
        self.stopped_at = time.monotonic()
        process.terminate()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(self.spec["terminationGracePeriodSeconds"])
        if process.poll() != 0:
            self.kubelet.problems.append(f"{self.name} did not stop in order: exit code {process.poll()}")
            process.kill()
        self.report(ready=False)
        self.deleted.wait()
        run("ip", "link", "delete", f"pod{self.number}")
        self.kubelet.plane.call("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.metadata["uid"]}})

    def probe_until_deleted(self, process: subprocess.Popen[bytes]) -> None:
        """A real kubelet would restart a container that ends or fails its probes. Here that is a failure of the test."""
        due, failures, ready = {"startupProbe": 0.0}, dict[str, int](), False
        while not self.deleted.wait(0.1):
            if process.poll() is not None:
                self.kubelet.problems.append(f"{self.name} has ended by itself")
                return
            for kind in [kind for kind, at in due.items() if at <= time.monotonic()]:
                probe = self.container[kind]
                due[kind] = time.monotonic() + probe["periodSeconds"]
                passed = self.passes(probe)
                failures[kind] = 0 if passed else failures.get(kind, 0) + 1
                failed = failures[kind] >= probe["failureThreshold"]
                if kind == "startupProbe" and passed:
                    due = {"readinessProbe": 0.0, "livenessProbe": 0.0}
                elif kind == "readinessProbe" and (failed if ready else passed):
                    ready = passed
                    self.ready_at = self.ready_at or time.monotonic()
                    self.report(ready)
                elif kind != "readinessProbe" and failed:
                    self.kubelet.problems.append(f"{self.name} has failed its {kind}")
                    return

    def passes(self, probe: Object) -> bool:
        return self.status_of(probe["httpGet"]["port"], probe["httpGet"]["path"], probe["timeoutSeconds"], {}) == 200

    def status_of(self, port: str, path: str, timeout: float, headers: dict[str, str]) -> int | None:
        (number,) = (each["containerPort"] for each in self.container["ports"] if each["name"] == port)
        try:
            with contextlib.closing(http.client.HTTPConnection(self.address, number, timeout=timeout)) as connection:
                connection.request("GET", path, headers=headers)
                return connection.getresponse().status
        except OSError:
            return None

    def report(self, ready: bool) -> None:
        now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        conditions = [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}]
        status = {"phase": "Running", "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": conditions}
        self.kubelet.plane.call("PATCH", f"{self.path}/status", {"status": status})

    def prepare(self) -> None:
        """Writes what `container` needs."""
        root, security = self.folder / "root", self.spec["securityContext"]
        assert self.container["securityContext"]["readOnlyRootFilesystem"]
        mounts = [(Path(path), path, "ro") for path in ("/usr", "/lib", "/lib64", "/proc", "/dev") if Path(path).exists()]
        mounts += [(WORK / "bin", "/programs", "ro"), (HOSTS, "/etc/hosts", "ro")]
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mount in self.container["volumeMounts"]:
            mounts.append((self.volume(volumes[mount["name"]]), mount["mountPath"], "ro" if mount.get("readOnly") else "rw"))
        for source, path, _ in mounts:
            target = root / path.lstrip("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            target.mkdir() if source.is_dir() else target.touch()
        (root / "etc/nsswitch.conf").write_text("hosts: files\n")
        environment = {"PATH": "/programs", "NO_COLOR": "1"}
        for variable in self.container.get("env", []):
            environment[variable["name"]] = variable["value"] if "value" in variable else self.label(variable["valueFrom"])
        spec = {
            "network": [self.network()],
            "user": [f"{security['runAsUser']}:{security['runAsGroup']}"],
            "directory": [self.container["workingDir"]],
            "mounts": [str(part) for mount in mounts for part in mount],
            "environment": [f"{name}={value}" for name, value in environment.items()],
        }
        (self.folder / "spec").write_text("".join(f"{name}=({shlex.join(words)})\n" for name, words in spec.items()))
        # For `kubectl exec`.
        (PODS / self.name).unlink(missing_ok=True)
        (PODS / self.name).symlink_to(self.folder)

    def label(self, source: Object) -> str:
        key = source["fieldRef"]["fieldPath"].removeprefix("metadata.labels['").removesuffix("']")
        return str(self.metadata["labels"].get(key, ""))

    def network(self) -> str:
        # The file keeps the namespace without a process.
        file, link = self.folder / "network", f"pod{self.number}"
        file.touch()
        run("unshare", f"--net={file}", "true")
        run("ip", "link", "add", link, "master", "pods", "up", "type", "veth", "peer", "name", "eth0", "netns", file)
        run("nsenter", f"--net={file}", "sh", "-ec", f"ip link set lo up; ip address add {self.address}/24 dev eth0; ip link set eth0 up")
        return str(file)

    def volume(self, volume: Object) -> Path:
        """Root owns the files, and `fsGroup` gives the pod access."""
        plane, core, group = self.kubelet.plane, self.kubelet.core, self.spec["securityContext"]["fsGroup"]
        folder, files, mode = self.folder / volume["name"], dict[str, bytes](), 0o644
        if claim := volume.get("persistentVolumeClaim"):
            folder = VOLUMES / plane.call("GET", f"{core}/persistentvolumeclaims/{claim['claimName']}")["spec"]["volumeName"]
            # Like the disk of a cloud, the volume stays in the zone of its first pod.
            zone = {"key": "topology.kubernetes.io/zone", "operator": "In", "values": [ZONES[self.spec["nodeName"]]]}
            affinity = {"required": {"nodeSelectorTerms": [{"matchExpressions": [zone]}]}}
            plane.call("PATCH", f"/api/v1/persistentvolumes/{folder.name}", {"spec": {"nodeAffinity": affinity}})
        elif config := volume.get("configMap"):
            files = {name: text.encode() for name, text in plane.call("GET", f"{core}/configmaps/{config['name']}")["data"].items()}
        elif secret := volume.get("secret"):
            data, mode = plane.call("GET", f"{core}/secrets/{secret['secretName']}")["data"], secret["defaultMode"]
            files = {item["path"]: base64.b64decode(data[item["key"]]) for item in secret["items"]}
        else:
            assert "emptyDir" in volume, f"unknown kind of volume: {volume}"
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, group)
        folder.chmod(0o2770)
        for name, content in files.items():
            (folder / name).write_bytes(content)
            (folder / name).chmod(mode)
        return folder
