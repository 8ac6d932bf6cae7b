"""Runs the commands of docs/operate/kubernetes.md, section by section, while writers append.

Only the stand-in of kubelet.py starts processes.
"""

import base64
import contextlib
import json
import os
import subprocess
import time
from collections.abc import Callable

from appends import Client, Writer
from commands import HERE, LOGS, ROOT, WORK, Object, assert_refused, eventually, page_scripts, run
from control_plane import ControlPlane
from kubelet import PODS, ZONES, Kubelet, Pod
from recovery import REPAIR, RESTORE

KEYS = WORK / "keys"
# The stand-in serves no streams to the API server, so `kubectl exec POD -- COMMAND` goes to the container directly.
PRELUDE = f"""kubectl() {{ if [ "$1" = exec ]; then '{HERE}/container' '{PODS}'/"$2" "${{@:4}}"; else command kubectl "$@"; fi; }}\n"""
SECTION_SECONDS = 300


class Lifecycle:
    def __init__(self, plane: ControlPlane) -> None:
        self.plane, self.kubelet = plane, Kubelet(plane, "ursula")
        self.writers: list[Writer] = []
        # The commands that have not run yet, by their heading.
        self.scripts = {heading: script for heading, script in page_scripts().items() if heading not in (REPAIR, RESTORE)}

    def steps(self) -> list[Callable[[], None]]:
        return [
            self.forms_a_cluster_without_another_command,
            self.refuses_callers_without_secrets,
            self.survives_a_rolling_restart,
            self.survives_the_loss_of_a_volume,
            self.grows_to_five_nodes,
            self.shrinks_to_four_nodes,
            self.uninstalls,
        ]

    def follow(self, heading: str) -> None:
        """Runs a section of the page. Every writer must get on afterwards, and find all that it has written."""
        script, path = PRELUDE + self.scripts.pop(heading), LOGS / f"{heading}.log"
        environment = os.environ | {"KEYS": str(KEYS), "REPOSITORY": "ursula", "STORE": "store.allowNone=true", "TAG": "next"}
        with open(path, "w") as log:
            shell = subprocess.Popen(["bash", "-euo", "pipefail", "-c", script], cwd=ROOT, env=environment, stdout=log, stderr=log)
        try:
            self.wait(f"the commands of {heading!r} end", lambda: shell.poll() is not None)
            assert shell.returncode == 0, f"the commands of {heading!r} fail"
        except AssertionError:
            shell.kill()
            print(path.read_text()[-3000:])
            raise
        self.verify_appends()

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        eventually(what, lambda: self.kubelet.problems or condition(), SECTION_SECONDS)
        assert not self.kubelet.problems, "\n".join(self.kubelet.problems)

    def client(self, turn: int = 0) -> Client:
        return Client(KEYS, lambda: self.kubelet.endpoints.get("ursula", []), turn)

    def verify_appends(self) -> None:
        before = [writer.acknowledged for writer in self.writers]
        self.wait("every writer gets on", lambda: all(writer.acknowledged > count for writer, count in zip(self.writers, before)))
        for writer in self.writers:
            with contextlib.closing(self.client()) as reader:
                writer.verify(reader)

    def running(self, tier: str) -> list[Pod]:
        return [pod for pod in list(self.kubelet.pods.values()) if pod.container["name"] == tier and not pod.deleted.is_set()]

    def assert_nodes(self, ids: list[int]) -> None:
        """The pods have these nodes in this order, each knows the zone of its machine, and all have replicas."""
        status: Object = json.loads(run(HERE / "container", PODS / "ursula-node-0", "ursula", "cluster", "status", "--output", "json"))
        nodes = status["nodes"]
        found = {node["address"].split(".")[0]: (node["id"], node["zone"]) for node in nodes}
        pods = sorted(self.running("node"), key=lambda pod: pod.name)
        assert len(nodes) == len(pods) == len(ids) and all(node["replicas"] > 1 for node in nodes), nodes
        assert found == {pod.name: (each, ZONES[pod.spec["nodeName"]]) for pod, each in zip(pods, ids)}, found
        assert len({zone for _, zone in found.values()}) == 3 and len({pod.spec["nodeName"] for pod in pods}) == len(pods)
        assert all(group["in_place"] and not group["stopped_by_zone"] for group in status["groups"]), status["groups"]

    def assert_restarted_in_turn(self, old: list[Pod]) -> None:
        """Each pod was replaced, and the next one stopped only after the replacement was ready."""
        new = {pod.name: pod for pod in self.running("node")}
        last_ready = 0.0
        for pod in sorted(old, key=lambda pod: pod.name, reverse=True):
            assert pod.stopped_at and pod.stopped_at > last_ready, f"{pod.name} did not restart in its turn"
            last_ready = new[pod.name].ready_at or time.monotonic()

    def forms_a_cluster_without_another_command(self) -> None:
        self.kubelet.start()
        self.follow("Install")
        self.assert_nodes([1, 2, 3])
        self.wait("the autoscaler has started its minimum", lambda: len(self.kubelet.endpoints.get("ursula", [])) == 2)
        budgets = "/apis/policy/v1/namespaces/ursula/poddisruptionbudgets"
        self.wait("each budget allows one eviction", lambda: [
            (budget["status"]["expectedPods"], budget["status"]["disruptionsAllowed"]) for budget in self.plane.items(budgets)
        ] == [(2, 1), (3, 1)])
        self.writers = [Writer(f"numbers-{number}", self.client(number)) for number in range(8)]
        for writer in self.writers:
            self.kubelet.spawn(writer.write)
        self.verify_appends()

    def refuses_callers_without_secrets(self) -> None:
        with contextlib.closing(self.client()) as client:
            del client.headers["Authorization"]
            assert client.call("PUT", "other")[0].status == 401
        token = base64.b64decode(self.plane.call("GET", f"{self.kubelet.core}/secrets/ursula-operations")["data"]["token"]).decode()
        for pod in self.running("node") + self.running("gateway"):
            assert pod.status_of("operations", "/metrics", 10, {}) == 401
            assert pod.status_of("operations", "/metrics", 10, {"Authorization": f"Bearer {token}"}) == 200
        assert_refused("certificate", "ursula", "cluster", "status", "--address", f"{self.running('node')[0].address}:4438")

    def survives_a_rolling_restart(self) -> None:
        nodes = self.running("node")
        self.follow("Upgrade")
        self.assert_restarted_in_turn(nodes)
        assert {pod.container["image"] for pod in self.running("node") + self.running("gateway")} == {"ursula:next"}
        self.assert_nodes([1, 2, 3])

    def survives_the_loss_of_a_volume(self) -> None:
        self.follow("Lose a volume")
        self.assert_nodes([1, 102, 3])

    def grows_to_five_nodes(self) -> None:
        nodes, gateways = self.running("node"), self.running("gateway")
        self.follow("Grow")
        self.assert_restarted_in_turn(nodes)
        assert self.running("gateway") == gateways
        self.assert_nodes([1, 102, 3, 4, 5])

    def shrinks_to_four_nodes(self) -> None:
        self.follow("Shrink")
        self.assert_nodes([1, 102, 3, 4])

    def uninstalls(self) -> None:
        writers, self.writers = self.writers, []
        for writer in writers:
            writer.stop.set()
        self.wait("the writers stop", lambda: all(writer.stopped.is_set() for writer in writers))
        for writer in writers:
            with contextlib.closing(self.client()) as reader:
                assert reader.read(writer.stream) == list(range(writer.acknowledged))
        print(f"{sum(writer.acknowledged for writer in writers)} appends, {sum(writer.retries for writer in writers)} retries; "
              f"the slowest took {max(writer.slowest for writer in writers):.1f} s")
        self.follow("Uninstall")
        self.wait("the pods are gone", lambda: not self.plane.items(f"{self.kubelet.core}/pods"))
        assert not self.plane.items(f"{self.kubelet.core}/persistentvolumeclaims")
        assert not self.scripts, f"commands of the page that did not run: {list(self.scripts)}"
