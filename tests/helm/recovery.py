"""Gets a release out of trouble, with the commands of docs/operate/kubernetes.md. Pods run no process, and only report their readiness."""

import os
import subprocess
from collections.abc import Callable

from commands import ROOT, TRIAL, WORK, Object, assert_refused, eventually, package, page_scripts, run
from control_plane import ControlPlane
from kubelet import ZONES, Kubelet, Pod

REPAIR, RESTORE = "Repair a release", "Restore"
HELM, KUBECTL = ("helm", "--namespace=recovery"), ("kubectl", "--namespace=recovery")
NODES = 6
ZONE = "topology.kubernetes.io/zone"
FEW_ZONES, NONE_READY = "not known to run in three zones", "no node was ready"
# A command in a pod only has its flags checked.
PRELUDE = """kubectl() { if [ "$1" = exec ]; then "${@:4}" --help >/dev/null; else command kubectl --namespace=recovery "$@"; fi; }\n"""


class IdleKubelet(Kubelet):
    has_formed = False

    def nodes(self) -> list[Pod]:
        return [pod for pod in list(self.pods.values()) if pod.container["name"] == "node" and not pod.deleted.is_set()]

    def has_cluster(self) -> bool:
        """Like real nodes, these form their cluster when all of them run."""
        if sum(pod.container["image"].startswith("ursula:") for pod in self.nodes()) == NODES:
            self.has_formed = True
        return self.has_formed

    def run_pod(self, pod: Pod) -> None:
        for volume in pod.spec["volumes"]:
            if "persistentVolumeClaim" in volume:
                pod.volume(volume)
        pod.report(ready=False)
        while not pod.deleted.wait(0.1) and not self.has_cluster():
            pass
        pod.report(ready=not pod.deleted.is_set())
        pod.deleted.wait()
        self.plane.call("DELETE", pod.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": pod.metadata["uid"]}})

    def publish_names(self) -> None:
        """The file with the names belongs to the pods that are processes."""


class Recovery:
    def __init__(self, plane: ControlPlane) -> None:
        self.plane, self.kubelet = plane, IdleKubelet(plane, "recovery")

    def steps(self) -> list[Callable[[], None]]:
        return [
            self.repairs_a_wrong_store_and_image,
            self.restarts_a_pod_while_another_zone_is_down,
            self.keeps_the_gateways_of_the_autoscaler,
            self.restores_into_a_new_prefix,
        ]

    def upgrade(self, values: str) -> list[str]:
        return [*HELM, "upgrade", "--install", "ursula", str(package()), "--reset-then-reuse-values", "--set", values]

    def follow(self, heading: str) -> None:
        variables = {"HELM_NAMESPACE": "recovery", "KEYS": str(WORK), "REPOSITORY": "ursula",
                     "OLD_STORE": "s3://streams/main", "NEW_STORE": "s3://streams/next"}
        ended = subprocess.run(["bash", "-euo", "pipefail", "-c", PRELUDE + page_scripts()[heading]], cwd=ROOT,
                               env=os.environ | variables, capture_output=True, text=True, timeout=300)
        assert ended.returncode == 0, f"the commands of {heading!r} fail:\n{ended.stdout}{ended.stderr}"

    def get(self, kind: str, name: str) -> Object:
        return dict(self.plane.call("GET", f"/apis/apps/v1/namespaces/recovery/{kind}/{name}"))

    def wait_for_nodes(self) -> None:
        def are_ready() -> bool:
            assert not self.kubelet.problems, "\n".join(self.kubelet.problems)
            status = self.get("statefulsets", "ursula-node")["status"]
            return bool(status.get("readyReplicas") == status.get("updatedReplicas") == NODES)

        eventually("all nodes are ready and up to date", are_ready)

    def repairs_a_wrong_store_and_image(self) -> None:
        run("kubectl", "create", "namespace", "recovery")
        self.kubelet.start()
        notes = run(*self.upgrade(f"image.repository=typo,store.url=s3://typo/main,node.replicas={NODES},{TRIAL}"))
        assert FEW_ZONES in notes and NONE_READY not in notes, notes
        eventually("the pods are on machines", lambda: len(self.kubelet.nodes()) == NODES)
        assert_refused("set store.previousUrl=s3://typo/main", *self.upgrade("store.url=s3://streams/main"))
        notes = run(*self.upgrade("store.url=s3://streams/main,store.previousUrl=s3://typo/main"))
        assert NONE_READY in notes and FEW_ZONES not in notes, notes
        assert page_scripts()[REPAIR].split("kubectl delete pod")[1].split("\n")[0] in notes, notes
        self.follow(REPAIR)
        self.wait_for_nodes()
        assert_refused("store.url must stay s3://streams/main", *self.upgrade("store.url=s3://other/main"))

    def restarts_a_pod_while_another_zone_is_down(self) -> None:
        down, (healthy, _) = ([pod for pod in self.kubelet.nodes() if ZONES[pod.spec["nodeName"]] == zone] for zone in "ba")
        taint = ("kubectl", "taint", "nodes", "--selector", f"{ZONE}=b")
        run(*taint, "node.kubernetes.io/unreachable:NoSchedule")
        try:
            # kubectl 1.34 can wait for ever for a pod that has been replaced under the same name.
            run(*KUBECTL, "delete", "pod", "--wait=false", *(pod.name for pod in down))
            eventually("the pods of the zone have ended", lambda: all(pod.deleted.is_set() for pod in down))
            run(*KUBECTL, "delete", "pod", "--wait=false", healthy.name)
            eventually("it runs again", lambda: any(pod.name == healthy.name and pod is not healthy for pod in self.kubelet.nodes()))
            assert FEW_ZONES in run(*self.upgrade(f"node.replicas={NODES}"), "--dry-run=server")
        finally:
            run(*taint, "node.kubernetes.io/unreachable-")
        self.wait_for_nodes()

    def keeps_the_gateways_of_the_autoscaler(self) -> None:
        run(*KUBECTL, "scale", "deployment/ursula-gateway", "--replicas=4")
        for command in (self.upgrade("gateway.autoscaling.cpuPercent=60"), [*HELM, "rollback", "ursula"]):
            run(*command)
            assert self.get("deployments", "ursula-gateway")["spec"]["replicas"] == 4, command

    def restores_into_a_new_prefix(self) -> None:
        claims = lambda: {claim["metadata"]["uid"] for claim in self.plane.items(f"{self.kubelet.core}/persistentvolumeclaims")}
        old = claims()
        self.follow(RESTORE)
        self.wait_for_nodes()
        assert claims().isdisjoint(old)
        assert 'store = "s3://streams/next"' in self.plane.call("GET", f"{self.kubelet.core}/configmaps/ursula-node")["data"]["node.toml"]
        # The installation waits for longer than the autoscaler's default period.
        assert self.get("deployments", "ursula-gateway")["spec"]["minReadySeconds"] > 15
        run(*HELM, "uninstall", "ursula")
