"""Checks of the rendered chart that need no server: lint, refused values, and the settings as the programs read them."""

import json
import re
import tomllib
from pathlib import Path

from commands import EVERYTHING, RISKS, ROOT, SOURCE, TRIAL, WORK, Object, assert_refused, package, render, run, template

PROGRAMS = {"node": "storage-node", "gateway": "gateway"}
WORKLOADS = {"node": "StatefulSet/ursula-node", "gateway": "Deployment/ursula-gateway"}
# Values, and words of their refusal.
REFUSED = {
    "image.repository=": "image.repository is required",
    "image.repository=ursula:0.2.0": "repository",
    "nodes.replicas=3": "nodes",
    "node.replica=3": "replica",
    "node.replicas=2": "replicas",
    "node.replicas=100": "replicas",
    "node.minReadySeconds=3": "minReadySeconds",
    "node.volume.size=5Gi": "must be above 5Gi",
    "node.volume.size=50GB": "size",
    "node.resources.limits.memory=900Mi": "at least 1Gi",
    "node.resources.requests.cpu=two": "cpu",
    "node.settings.cache_byte=1": "cache_byte",
    "node.settings.cache_bytes=1Gi": "cache_bytes",
    "node.settings.data_dir=/data": "data_dir",
    "node.settings.in_memory=true": "in_memory",
    "node.serviceAccount.create=false": "name is required",
    "node.removedPods={ursula-node-1}": "only the last pods can go",
    "gateway.settings.log_format=xml": "log_format",
    "gateway.settings.webhook_hosts={*}": "needs gateway.settings.public_url",
    "gateway.service.type=LoadBalancer": "or tokens.allowOpen",
    "gateway.ingress.enabled=true,gateway.ingress.host=example.com": "or tokens.allowOpen",
    "gateway.ingress.enabled=true,tokens.allowOpen=true": "host is required",
    "gateway.autoscaling.minReplicas=11": "above maxReplicas",
    "tls.clientCaSecret=clients": "needs tls.existingSecret",
    "clusterTls.mode=off": "mode",
    "store.url=streams": "url",
    "store.existingSecret=store": "needs store.url",
    "monitoring.rules.enabled=true,monitoring.rules.disabled={NoLeaders}": "there is no alert NoLeaders",
}
# Settings that other values determine. There are always volumes, and at least three nodes.
OF_THE_CHART = re.compile(r"(operations_)?listen|nodes|peers|node_id|zone|groups|data_dir|operations_token_file|(tls|cluster)_.*"
                          r"|store(_endpoint|_region|_path_style|_encryption)?|in_memory|without_replication")


def settings_file(tier: str, *flags: str | Path) -> str:
    return str(render(*flags)[f"ConfigMap/ursula-{tier}"]["data"][f"{tier}.toml"])


def program(tier: str, *flags: str | Path) -> list[str | Path]:
    """The command of a tier, with its rendered file and its variables that are settings."""
    file = WORK / f"{tier}.toml"
    file.write_text(settings_file(tier, *flags))

    (container,) = render(*flags)[WORKLOADS[tier]]["spec"]["template"]["spec"]["containers"]
    of_tier = [each for each in container.get("env", []) if each["name"].startswith(f"URSULA_{tier.upper()}_")]
    variables = [f"{each['name']}={each['value']}" for each in of_tier if "value" in each]
    return ["env", *variables, "ursula", PROGRAMS[tier], "--config", file]


def settings(tier: str, *flags: str | Path) -> Object:
    """The settings that the program takes from its pod."""
    read = tomllib.loads(run(*program(tier, *flags), "--print-config"))
    for key, value in tomllib.loads(settings_file(tier, *flags)).items():
        assert key == "token_providers" or read[key] == value, f"{key} is {read[key]}, not {value}"
    return read


def passes_the_lint() -> None:
    run("helm", "lint", "--strict", package(), "--set", f"image.repository=ursula,{TRIAL}")
    run("helm", "lint", "--strict", package(), "--values", EVERYTHING)


def has_the_version_of_the_program() -> None:
    version = run("ursula", "--version").split()[1]
    assert package().name == f"ursula-{version}.tgz"
    assert render()["StatefulSet/ursula-node"]["spec"]["template"]["spec"]["containers"][0]["image"] == f"ursula:{version}"


def refuses_typos_and_bad_values() -> None:
    for values, words in REFUSED.items():
        assert_refused(words, *template("--set", values))
    assert_refused("needs another name", *template(release="a" * 38))
    run(*template(release="a" * 37))
    render("--set", "gateway.service.type=LoadBalancer,tokens.allowOpen=true")


def each_risk_needs_its_own_choice() -> None:
    for risk in RISKS:
        assert_refused(f"{risk}=true", "helm", "template", package(), "--set", "image.repository=ursula")
        assert_refused(f"{risk}=true", *template("--set", f"{risk}=false"))

    assert_refused("node.settings.without_tls=true", *template("--values", EVERYTHING, "--set", "clusterTls.mode=optional"))
    only_certificates = "tls.existingSecret=server,tls.clientCaSecret=clients,gateway.settings.without_tokens=false"
    assert_refused("gateway.settings.without_tokens=true", *template("--set", only_certificates))


def programs_start_with_the_accepted_risks() -> None:
    for tier in PROGRAMS:
        run(*program(tier), "--check")
        assert not re.search("without_|allowed_hosts", settings_file(tier)), "a container of 0.5.0 could not restart"


def gateways_without_keys_accept_their_names() -> None:
    service = ["ursula", "ursula.streams", "ursula.streams.svc", "ursula.streams.svc.cluster.local"]
    assert settings("gateway")["allowed_hosts"] == service

    ingress = "tokens.allowOpen=true,gateway.ingress.enabled=true,gateway.ingress.host=example.com"
    hosts = settings("gateway", "--set", ingress, "--set", "gateway.settings.allowed_hosts={*.example.org}")["allowed_hosts"]
    assert hosts == [*service, "example.com", "*.example.org"]
    assert "allowed_hosts" not in settings("gateway", "--values", EVERYTHING), "with keys, every host is accepted"


def programs_accept_the_settings() -> None:
    node, gateway = (settings(tier, "--values", EVERYTHING) for tier in PROGRAMS)
    assert (node["store"], node["log_retain_bytes"], node["cluster_tls"]) == ("s3://streams/main", 20 << 30, "required")
    assert gateway["token_keys"] == ["/etc/ursula/tokens/keys", "/etc/keys/other.json"]
    assert gateway["token_providers"][0]["issuers"] == ["https://id.example.com/?a=1&b=<2>"]
    assert gateway["token_providers"][0]["required_claims"] == {"https://example.com/type": 'say "Bearer"'}
    largest = ("--set", "node.replicas=99,listenAddress=[::],clusterDomain=example.org")
    assert settings("node", *largest)["peers"][98] == "ursula-node-98.ursula-node.streams.svc.example.org:4438"
    assert settings("gateway", *largest)["listen"] == "[::]:4437"


def nodes_accept_any_zone_and_none() -> None:
    variable, *_ = render()["StatefulSet/ursula-node"]["spec"]["template"]["spec"]["containers"][0]["env"]
    for zone in ("eu-west-1a", "1", ""):
        read = tomllib.loads(run("env", f"{variable['name']}={zone}", "ursula", "storage-node", "--print-config"))
        assert str(read.get("zone", "")) == zone


def settings_follow_the_resources() -> None:
    for resources, cores, threads in [
        ({"requests": {"cpu": "250m"}, "limits": {"memory": "1.5Gi"}}, 1, 1),
        ({"requests": {"cpu": 2.5, "memory": "4G"}, "limits": None}, 1, 3),
        ({"limits": {"cpu": 8, "memory": "16384Mi"}}, 4, 8),
    ]:
        flags = ("--set-json", f"node.resources={json.dumps(resources)},gateway.resources={json.dumps(resources)}")
        node, gateway = (settings(tier, *flags) for tier in PROGRAMS)
        assert (node["cores"], gateway["threads"]) == (cores, threads)
    assert settings("node", "--set", "node.settings.cores=5")["cores"] == 5
    assert settings("node", "--set", "node.groups=24,node.resources.limits.cpu=16")["cores"] == 8


def schema_has_every_setting() -> None:
    schema = json.loads((SOURCE / "values.schema.json").read_text())
    page = (ROOT / "docs/reference/configuration.md").read_text()
    for tier in PROGRAMS:
        tables = page.split(f"<!-- {tier}: generated -->")[1].split("<!-- end -->")[0]
        documented = {key for key in re.findall(r"^\| `(\w+)` \|", tables, re.MULTILINE) if not OF_THE_CHART.fullmatch(key)}
        allowed = schema["properties"][tier]["properties"]["settings"]["properties"]
        assert documented == set(allowed), f"values.schema.json differs from the program in {documented ^ set(allowed)}"
        defaults = tomllib.loads(run("ursula", PROGRAMS[tier], "--print-config"))
        values = json.dumps({key: defaults[key] for key in allowed if key in defaults})
        render("--values", EVERYTHING, "--set-json", f"{tier}.settings={values}")


def pods_have_time_to_start_and_to_drain() -> None:
    objects = render("--values", EVERYTHING)
    probe = objects["StatefulSet/ursula-node"]["spec"]["template"]["spec"]["containers"][0]["startupProbe"]
    assert probe["periodSeconds"] * probe["failureThreshold"] > 7 * 86400
    gateway = settings("gateway", "--values", EVERYTHING)
    grace = objects["Deployment/ursula-gateway"]["spec"]["template"]["spec"]["terminationGracePeriodSeconds"]
    assert grace * 1000 > gateway["drain_delay_ms"] + gateway["drain_timeout_ms"] == 40000


def only_nodes_get_access_to_the_store() -> None:
    objects = render("--values", EVERYTHING)
    node, gateway = (objects[name]["spec"]["template"]["spec"] for name in ("StatefulSet/ursula-node", "Deployment/ursula-gateway"))
    assert node["containers"][0]["envFrom"] == [{"secretRef": {"name": "store"}}] and "envFrom" not in gateway["containers"][0]
    assert "eks.amazonaws.com/role-arn" in objects[f"ServiceAccount/{node['serviceAccountName']}"]["metadata"]["annotations"]
    assert "annotations" not in objects[f"ServiceAccount/{gateway['serviceAccountName']}"]["metadata"]


def every_file_of_a_setting_is_mounted() -> None:
    objects = render("--values", EVERYTHING)
    for kind, tier, count in (("StatefulSet", "node", 4), ("Deployment", "gateway", 8)):
        pod = objects[f"{kind}/ursula-{tier}"]["spec"]["template"]["spec"]
        folders = {mount["name"]: mount["mountPath"] for mount in pod["containers"][0]["volumeMounts"]}
        files = {f"{folders[each['name']]}/{item['path']}" for each in pod["volumes"] for item in each.get("secret", {}).get("items", [])}
        named = set(re.findall(r'"(/etc/ursula/[^"]+)"', objects[f"ConfigMap/ursula-{tier}"]["data"][f"{tier}.toml"]))
        assert named == files and len(files) == count, f"{named} and {files}"


CHECKS = [
    passes_the_lint,
    has_the_version_of_the_program,
    refuses_typos_and_bad_values,
    each_risk_needs_its_own_choice,
    programs_start_with_the_accepted_risks,
    gateways_without_keys_accept_their_names,
    programs_accept_the_settings,
    nodes_accept_any_zone_and_none,
    settings_follow_the_resources,
    schema_has_every_setting,
    pods_have_time_to_start_and_to_drain,
    only_nodes_get_access_to_the_store,
    every_file_of_a_setting_is_mounted,
]
