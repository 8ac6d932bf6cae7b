"""Installs and upgrades a release in a namespace that enforces `restricted`. Controllers create its pods, but no machine runs them."""

from collections.abc import Callable
from pathlib import Path

from commands import EVERYTHING, TRIAL, Object, assert_refused, eventually, package, run
from control_plane import ControlPlane

CORE = "/api/v1/namespaces/upgrades"
APPS = "/apis/apps/v1/namespaces/upgrades"
NODES = "events-ursula-node"


def upgrade(*flags: str | Path, version: str | None = "99.0.0") -> list[str | Path]:
    return ["helm", "upgrade", "--install", "events", package(version), "--namespace", "upgrades", "--reset-then-reuse-values",
            "--set", f"image.repository=ursula,gateway.nodeSelector.machine=none,{TRIAL}", *flags]


class Upgrades:
    def __init__(self, plane: ControlPlane) -> None:
        self.plane = plane

    def steps(self) -> list[Callable[[], None]]:
        return [
            self.installs_pods_that_are_restricted,
            self.a_new_chart_version_restarts_nothing,
            self.a_setting_restarts_only_its_tier,
            self.lets_nodes_return_after_a_rollback,
            self.turns_every_feature_on,
            self.refuses_dangerous_upgrades,
            self.changes_the_volumes_as_the_refusal_says,
            self.guards_the_volumes_of_removed_nodes,
            self.guards_the_volumes_of_an_uninstalled_release,
        ]

    def pods(self, tier: str) -> list[Object]:
        return self.plane.items(f"{CORE}/pods?labelSelector=app.kubernetes.io/component%3D{tier}")

    def templates(self) -> tuple[Object, Object]:
        nodes, gateways = self.plane.items(f"{APPS}/statefulsets")[0], self.plane.items(f"{APPS}/deployments")[0]
        return nodes["spec"]["template"], gateways["spec"]["template"]

    def installs_pods_that_are_restricted(self) -> None:
        run("kubectl", "create", "namespace", "upgrades")
        run("kubectl", "label", "namespace", "upgrades", "pod-security.kubernetes.io/enforce=restricted")
        notes = run(*upgrade("--set", "gateway.autoscaling.enabled=false", version=None))
        assert "http://events-ursula.upgrades.svc:4437" in notes and "can read, write and delete all streams" in notes, notes
        eventually("all pods are admitted", lambda: (len(self.pods("node")), len(self.pods("gateway"))) == (3, 2))
        # The namespace does refuse other pods.
        assert_refused("violates PodSecurity", "kubectl", "run", "plain", "--image=ursula", "--namespace=upgrades", "--dry-run=server")

    def a_new_chart_version_restarts_nothing(self) -> None:
        before = self.templates()
        run(*upgrade())
        assert self.plane.call("GET", f"{APPS}/statefulsets/{NODES}")["metadata"]["labels"]["helm.sh/chart"] == "ursula-99.0.0"
        assert self.templates() == before

    def a_setting_restarts_only_its_tier(self) -> None:
        for values, restarts in [
            ("gateway.settings.long_poll_timeout_ms=5000", [False, True]),
            ("node.settings.log_format=json", [True, False]),
            ("node.replicas=5", [True, False]),
        ]:
            before = self.templates()
            run(*upgrade("--set", values))
            assert [old != new for old, new in zip(before, self.templates())] == restarts, values
        eventually("five nodes are admitted", lambda: len(self.pods("node")) == 5)

    def lets_nodes_return_after_a_rollback(self) -> None:
        run("helm", "rollback", "events", "--namespace", "upgrades")
        assert_refused(f"leaves out {NODES}-3", *upgrade())
        run(*upgrade("--set", "node.replicas=5"))

    def turns_every_feature_on(self) -> None:
        # These definitions accept any fields.
        for kind in ("PodMonitor", "PrometheusRule"):
            plural, schema = f"{kind.lower()}s", {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
            self.plane.call("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", {
                "metadata": {"name": f"{plural}.monitoring.coreos.com"},
                "spec": {"group": "monitoring.coreos.com", "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                         "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]},
            })
        self.plane.call("POST", "/apis/scheduling.k8s.io/v1/priorityclasses", {"metadata": {"name": "streams"}, "value": 1})
        run("kubectl", "wait", "--for=condition=Established", "customresourcedefinitions", "--all")
        assert_refused("clusterTls.mode=optional", *upgrade("--values", EVERYTHING))
        run(*upgrade("--values", EVERYTHING, "--set", "clusterTls.mode=optional,gateway.autoscaling.enabled=true"))
        notes = run(*upgrade("--set", "clusterTls.mode=required"))
        assert "https://events-ursula.upgrades.svc:443" in notes and "can read, write" not in notes, notes
        found = run("kubectl", "get", "podmonitors,prometheusrules,ingresses,hpa,pdb,networkpolicies", "-n", "upgrades", "-o", "name")
        assert len(found.split()) == 8, found
        for template in self.templates():
            self.plane.call("POST", f"{CORE}/pods?dryRun=All", {"metadata": {"name": "admitted"}, "spec": with_claim(template["spec"])})

    def refuses_dangerous_upgrades(self) -> None:
        before = self.templates()
        for values, words in {
            "node.replicas=3": f"leaves out {NODES}-3",
            f"node.replicas=3,node.removedPods={{{NODES}-3}}": f"leaves out {NODES}-4",
            "node.groups=16": "node.groups must stay 8",
            "node.volume.size=100Gi": "--cascade=orphan",
            "node.volume.storageClass=fast": "--cascade=orphan",
            "store.url=s3://other": "store.url must stay s3://streams/main",
            "store.url=s3://other,store.previousUrl=s3://third": "set store.previousUrl=s3://streams/main",
            "clusterDomain=example.org": "clusterDomain must stay cluster.local",
            "clusterTls.existingSecret=": "clusterTls.mode=optional",
        }.items():
            assert_refused(words, *upgrade("--set", values))
        assert self.templates() == before

    def changes_the_volumes_as_the_refusal_says(self) -> None:
        first = self.plane.call("GET", f"{CORE}/pods/{NODES}-0")["metadata"]["uid"]
        run("kubectl", "delete", "statefulset", NODES, "--cascade=orphan", "--namespace", "upgrades")
        assert self.plane.call("GET", f"{CORE}/pods/{NODES}-0")["metadata"]["uid"] == first
        run(*upgrade("--set", "node.volume.size=102400Mi"))
        (claim,) = self.plane.call("GET", f"{APPS}/statefulsets/{NODES}")["spec"]["volumeClaimTemplates"]
        assert claim["spec"]["resources"]["requests"]["storage"] == "100Gi"

    def guards_the_volumes_of_removed_nodes(self) -> None:
        run(*upgrade("--set", f"node.replicas=4,node.removedPods={{{NODES}-4}}"))
        grow = upgrade("--set", "node.replicas=5", "--set-json", "node.removedPods=[]")
        assert_refused(f"delete the PersistentVolumeClaim data-{NODES}-4", *grow)
        run("kubectl", "delete", "pvc", f"data-{NODES}-4", "--namespace", "upgrades")
        run(*grow)

    def guards_the_volumes_of_an_uninstalled_release(self) -> None:
        run("helm", "uninstall", "events", "--namespace", "upgrades")
        assert_refused(f"leaves out {NODES}-3", *upgrade())
        eventually("the pods are gone", lambda: not self.plane.items(f"{CORE}/pods"))


def with_claim(pod: Object) -> Object:
    """Adds the volume that the controller of a StatefulSet adds."""
    return pod | {"volumes": [*pod["volumes"], {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]}
