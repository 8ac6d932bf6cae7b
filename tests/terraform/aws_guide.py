"""Follows docs/operate/aws.md against moto, with the guide's own code blocks. Started by `run`, which isolates it.
Instances of moto run nothing: `machines.py` starts their programs, and tests/tests/deploy/aws.rs runs the boot scripts."""

import base64
import json
import logging
import os
import re
import subprocess
import tempfile
import textwrap
import unittest
import urllib.request
from pathlib import Path
from typing import Any

import boto3
from machines import GATEWAY_ADDRESS, Machines, readiness, start_load_balancer, wait_until
from moto.acm.models import acm_backends
from moto.ec2.models import ec2_backends
from moto.server import ThreadedMotoServer

ROOT = Path(__file__).resolve().parents[2]
LOG = Path(os.environ["COMMANDS_LOG"])
ACCOUNT = "123456789012"
# The addresses of the first three storage nodes.
NODE_ADDRESSES = ["10.20.128.10", "10.20.144.10", "10.20.160.10"]
PROVIDER = 'provider "aws" {\n  s3_use_path_style = true\n  max_retries = 1\n}\n'


def setUpModule() -> None:
    assert os.getpid() == 1, "these tests need the namespaces of tests/terraform/run"
    LOG.write_text("")
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    os.environ["MOTO_IAM_LOAD_MANAGED_POLICIES"] = "true"
    moto = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
    moto.start()
    unittest.addModuleCleanup(moto.stop)
    _, port = moto.get_host_and_port()
    os.environ.update(
        AWS_ENDPOINT_URL=f"http://localhost:{port}",
        AWS_ACCESS_KEY_ID="test",
        AWS_SECRET_ACCESS_KEY="test",
        AWS_EC2_METADATA_DISABLED="true",
        TF_CLI_ARGS="-no-color",
        TF_CLI_ARGS_apply="-auto-approve",
        TF_CLI_ARGS_destroy="-auto-approve",
    )
    # The installed provider, in place of one from a registry.
    provider = next(Path(os.environ["TOOLS"], "plugins").rglob("terraform-provider-aws*"))
    overrides = f'dev_overrides {{ "hashicorp/aws" = "{provider.parent}" }}'
    (Path.home() / ".tofurc").write_text(f"provider_installation {{\n{overrides}\n}}\n")

    # `terraform init` needs a registry or a mirror. Other commands do without it, because they would hash the provider each time.
    mirror = Path.home() / "mirror"
    package = mirror / "registry.opentofu.org/hashicorp/aws" / provider.parents[1].name / provider.parent.name
    package.mkdir(parents=True)
    (package / provider.name).symlink_to(provider)
    (Path.home() / "mirror.tofurc").write_text(f'provider_installation {{\nfilesystem_mirror {{ path = "{mirror}" }}\n}}\n')


def documented(beginning: str) -> str:
    """The code block of the guide that begins with this text."""
    blocks = re.findall(r"```text\n(.*?) *```", (ROOT / "docs/operate/aws.md").read_text(), re.DOTALL)
    (block,) = (block for block in blocks if block.lstrip().startswith(beginning))
    return textwrap.dedent(block)


def aws(service: str) -> Any:
    return boto3.client(service, region_name=os.environ["AWS_REGION"])


def running(name: str) -> list[dict[str, Any]]:
    filters = [{"Name": "instance-state-name", "Values": ["running"]}, {"Name": "tag:Name", "Values": [name]}]
    reservations = aws("ec2").describe_instances(Filters=filters)["Reservations"]
    return [instance for reservation in reservations for instance in reservation["Instances"]]


def boot_script(instance: dict[str, Any]) -> str:
    attribute = aws("ec2").describe_instance_attribute(InstanceId=instance["InstanceId"], Attribute="userData")
    return base64.b64decode(attribute["UserData"]["Value"]).decode()


def gateway_template() -> dict[str, Any]:
    ec2 = aws("ec2")
    (template,) = ec2.describe_launch_templates()["LaunchTemplates"]
    versions = ec2.describe_launch_template_versions(LaunchTemplateId=template["LaunchTemplateId"])
    return versions["LaunchTemplateVersions"][0]["LaunchTemplateData"]


def is_disruptive(update: dict[str, Any]) -> bool:
    """Whether an update stops an instance or touches its volume."""
    attributes = ("instance_type", "user_data", "root_block_device")
    return any(update["before"].get(name) != update["after"].get(name) for name in attributes)


class Deployment(unittest.TestCase):
    def begin(self, region: str, checkout: Path = ROOT, has_domain: bool = True) -> None:
        """An empty account with a certificate, and a folder that uses the module."""
        urllib.request.urlopen(os.environ["AWS_ENDPOINT_URL"] + "/moto-api/reset", b"").close()
        os.environ["AWS_REGION"] = region
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())) / "deployment"
        self.folder.mkdir()

        commands = documented("CERTIFICATE=$(aws acm request-certificate" if has_domain else "openssl req")
        certificate = self.shell(commands + "echo $CERTIFICATE").splitlines()[-1]

        module = documented('module "ursula"').replace("arn:aws:acm:...", certificate)
        if not has_domain:
            module = re.sub(r" *public_url .*\n", "", module)
        (self.folder / "main.tf").write_text(PROVIDER + module)
        self.variables: dict[str, object] = {}
        self.use(checkout)

    def use(self, checkout: Path) -> None:
        link = self.folder.parent / "ursula"
        link.unlink(missing_ok=True)
        link.symlink_to(checkout)
        self.shell("terraform get -update")

    def shell(self, script: str, status: int = 0) -> str:
        command = ["bash", "-euo", "pipefail", "-c", script]
        result = subprocess.run(command, cwd=self.folder, input="", capture_output=True, text=True, timeout=1200)
        with LOG.open("a") as log:
            log.write(f"$ {script}\n{result.stdout}{result.stderr}\n")
        self.assertEqual(result.returncode, status, f"{script}\n{result.stderr}")
        return result.stderr if status else result.stdout

    def configure(self, **variables: object) -> None:
        self.variables.update(variables)
        (self.folder / "override.tf.json").write_text(json.dumps({"module": {"ursula": self.variables}}))

    def plan(self) -> list[str]:
        """The planned actions. Moto does not keep all attributes, so only disruptive updates count."""
        self.shell("terraform plan -out plan")
        actions = []
        for resource in json.loads(self.shell("terraform show -json plan"))["resource_changes"]:
            change = resource["change"]
            address = resource["address"].removeprefix("module.ursula.")
            for action in change["actions"]:
                if action in ("create", "delete") or (action == "update" and is_disruptive(change)):
                    actions.append(f"{action} {address}")
        return actions

    def output(self, name: str) -> Any:
        return json.loads(self.shell("terraform output -json ursula"))[name]

    def terminate(self, *instances: str) -> None:
        nodes = [node for node in running("ursula-node-*") if node["InstanceId"] in instances]
        self.shell(documented("aws ec2 terminate-instances").replace("i-...", " ".join(instances)))
        # Unlike AWS, moto does not release the address of a terminated instance.
        ec2 = ec2_backends[ACCOUNT][os.environ["AWS_REGION"]]
        for node in nodes:
            ec2.get_subnet(node["SubnetId"]).del_subnet_ip(node["PrivateIpAddress"])


class Guide(Deployment):
    def test_life_of_a_deployment(self) -> None:
        # Frankfurt lacks the preferred type of storage nodes.
        self.begin("eu-central-1")
        self.install()
        self.check_instances()
        self.check_load_balancer()
        self.check_rights_of_erasures()
        self.update_and_grow()
        self.replace_a_node()
        self.lose_all_nodes()
        self.remove()

    def install(self) -> None:
        zone = aws("route53").create_hosted_zone(Name="example.com", CallerReference="test")["HostedZone"]["Id"]
        (self.folder / "dns.tf").write_text(documented('data "aws_route53_zone"'))
        self.shell("terraform apply")

        (balancer,) = aws("elbv2").describe_load_balancers()["LoadBalancers"]
        records = aws("route53").list_resource_record_sets(HostedZoneId=zone)["ResourceRecordSets"]
        (record,) = (record for record in records if record["Type"] == "A")
        self.assertEqual("https://" + record["Name"].rstrip("."), self.output("url"))
        self.assertEqual(record["AliasTarget"]["DNSName"].rstrip("."), balancer["DNSName"])

    def check_instances(self) -> None:
        ec2 = aws("ec2")
        nodes = running("ursula-node-*")
        self.assertEqual(len({node["Placement"]["AvailabilityZone"] for node in nodes}), 3)
        for node in nodes:
            self.assertEqual(node["InstanceType"], "i8g.large")
            (disk,) = node["BlockDeviceMappings"]
            (volume,) = ec2.describe_volumes(VolumeIds=[disk["Ebs"]["VolumeId"]])["Volumes"]
            self.assertTrue(volume["Encrypted"])

        gateway = gateway_template()
        self.assertTrue(gateway["BlockDeviceMappings"][0]["Ebs"]["Encrypted"])
        (size,) = ec2.describe_instance_types(InstanceTypes=[gateway["InstanceType"]])["InstanceTypes"]
        self.assertGreaterEqual(size["VCpuInfo"]["DefaultVCpus"], 2)
        self.assertGreaterEqual(size["MemoryInfo"]["SizeInMiB"], 4096)

    def check_load_balancer(self) -> None:
        (group,) = aws("elbv2").describe_target_groups()["TargetGroups"]
        self.assertEqual(group["HealthCheckIntervalSeconds"], 5)
        self.assertEqual(group["HealthCheckTimeoutSeconds"], 2)
        attributes = aws("elbv2").describe_target_group_attributes(TargetGroupArn=group["TargetGroupArn"])
        self.assertIn({"Key": "load_balancing.algorithm.type", "Value": "round_robin"}, attributes["Attributes"])

    def check_rights_of_erasures(self) -> None:
        statements = aws("iam").get_role_policy(RoleName="ursula-node", PolicyName="store")["PolicyDocument"]["Statement"]
        actions = {statement["Resource"]: statement["Action"] for statement in statements}

        bucket = f"arn:aws:s3:::{self.output('bucket')}"
        self.assertIn("s3:ListBucketVersions", actions[bucket])
        self.assertIn("s3:DeleteObjectVersion", actions[f"{bucket}/*"])

    def update_and_grow(self) -> None:
        images = {name: f"REGISTRY/{name}:2" for name in ("gateway", "storage_node", "ursula")}
        self.configure(image=images, nodes=[1, 2, 3, 4, 5, 6])
        created = [f'create aws_instance.node["{node}"]' for node in (4, 5, 6)]
        self.assertCountEqual(self.plan(), [*created, "update aws_launch_template.gateway"])
        self.variables.clear()

    def replace_a_node(self) -> None:
        self.configure(nodes=[1, 4, 3])
        self.assertIn("cannot be destroyed", self.shell("terraform plan", status=1))
        self.terminate(self.output("instances")["2"])
        self.assertEqual(self.plan(), ['create aws_instance.node["4"]'])
        self.shell("terraform apply plan")
        (node,) = running("ursula-node-4")
        self.assertIn(f"4={node['PrivateIpAddress']}:", documented("sudo ursula cluster replace-node"))
        self.assertNotIn("URSULA_NODE_PEERS", boot_script(node), "it would not keep its id")

    def lose_all_nodes(self) -> None:
        self.terminate(*self.output("instances").values())
        self.configure(nodes=[1, 2, 3], store_prefix="cluster-2")
        self.assertCountEqual(self.plan(), [f'create aws_instance.node["{node}"]' for node in (1, 2, 3)])
        self.shell("terraform apply plan")

    def remove(self) -> None:
        s3 = aws("s3")
        bucket = self.output("bucket")
        s3.put_object(Bucket=bucket, Key="cluster/pack", Body=b"history")
        self.assertIn("cannot be destroyed", self.shell("terraform destroy", status=1))

        self.shell(documented("terraform output"))
        self.assertEqual(self.shell("terraform state list"), "")
        self.assertEqual(running("ursula-*"), [])
        self.assertEqual([vpc for vpc in aws("ec2").describe_vpcs()["Vpcs"] if not vpc["IsDefault"]], [])
        self.assertEqual(s3.get_object(Bucket=bucket, Key="cluster/pack")["Body"].read(), b"history")
        self.assertTrue(all(s3.get_public_access_block(Bucket=bucket)["PublicAccessBlockConfiguration"].values()))
        self.assertEqual(len(aws("secretsmanager").list_secrets()["SecretList"]), 2)

        self.shell(documented("aws s3 rb"))
        self.assertEqual(s3.list_buckets()["Buckets"], [])
        self.assertEqual(aws("secretsmanager").list_secrets()["SecretList"], [])

    def test_update_from_the_last_release_keeps_the_storage_nodes(self) -> None:
        self.begin("eu-west-1", Path.home() / "released")
        self.shell("terraform apply")
        self.use(ROOT)
        self.configure(node_instance="m6gd.xlarge", gateway_instance="c6g.large")
        self.assertEqual(self.plan(), ["update aws_launch_template.gateway"])

    def test_plan_refuses_instance_types_that_the_zones_lack(self) -> None:
        self.begin("eu-central-2")
        self.configure(node_instance="i4g.large", gateway_instance="i4g.large")
        refusal = " ".join(self.shell("terraform plan", status=1).split())
        self.assertIn("set node_instance", refusal)
        self.assertIn("set gateway_instance", refusal)

    def test_plan_refuses_settings_that_a_node_would_not_get(self) -> None:
        self.begin("eu-west-1")
        for name, advice in (("URSULA_NODE_CORES", "its name in lower case"), ("groups", "use its variables")):
            self.configure(node_settings={name: 2})
            self.assertIn(advice, " ".join(self.shell("terraform plan", status=1).split()))

    def test_plan_warns_of_a_deployment_that_is_open_to_everybody(self) -> None:
        self.begin("eu-west-1")
        self.configure(tokens=False)
        self.assertIn("the whole internet", " ".join(self.shell("terraform plan").split()))

        self.configure(clients=["192.0.2.0/24"])
        self.assertNotIn("the whole internet", " ".join(self.shell("terraform plan").split()))


class Trial(Deployment):
    """A deployment without a domain, whose programs run."""

    def test_nodes_form_one_cluster_and_never_a_second(self) -> None:
        self.begin(self.documented_region(), has_domain=False)
        self.shell("export TF_CLI_CONFIG_FILE=~/mirror.tofurc\n" + documented("terraform init"))
        self.machines = Machines(self.folder.parent, LOG)
        self.addCleanup(self.machines.close)

        self.form_the_cluster()
        self.send_the_first_request()
        self.replace_a_node_under_its_id()
        self.lose_all_nodes()
        self.restore()

    def documented_region(self) -> str:
        return documented("export AWS_REGION").strip().partition("=")[2]

    def boot(self, *nodes: int) -> None:
        for node in nodes:
            (instance,) = running(f"ursula-node-{node}")
            self.machines.boot_node(instance["PrivateIpAddress"], boot_script(instance))

    def boot_gateway(self) -> None:
        self.machines.boot_gateway(base64.b64decode(gateway_template()["UserData"]).decode())
        wait_until("a ready gateway", lambda: readiness(GATEWAY_ADDRESS, 4436)[0] == 200)

    def wait_for_nodes(self, *ids: int) -> None:
        """Waits until the cluster consists of these nodes, and they are ready."""

        def members() -> list[int]:
            status = self.machines.ursula(f"sudo ursula cluster status --output json --address {NODE_ADDRESSES[0]}:4438")
            return sorted(node["id"] for node in json.loads(status)["nodes"] if node["state"] != "removed")

        wait_until("ready nodes", lambda: all(readiness(address, 4439)[0] == 200 for address in NODE_ADDRESSES))
        wait_until(f"the members {ids}", lambda: members() == sorted(ids))

    def form_the_cluster(self) -> None:
        self.boot(1, 2, 3)
        self.wait_for_nodes(1, 2, 3)
        self.boot_gateway()

        self.assertEqual(self.output("init"), documented("sudo docker exec").strip())
        self.machines.ursula(self.output("init").partition(" && ")[2])

        (balancer,) = aws("elbv2").describe_load_balancers()["LoadBalancers"]
        (listener,) = aws("elbv2").describe_listeners(LoadBalancerArn=balancer["LoadBalancerArn"])["Listeners"]
        imported = acm_backends[ACCOUNT][os.environ["AWS_REGION"]].get_certificate(listener["Certificates"][0]["CertificateArn"])
        certificate = self.folder.parent / "load-balancer.pem"
        certificate.write_bytes(imported.cert + imported.key)

        relay = start_load_balancer(balancer["DNSName"], certificate)
        self.addCleanup(relay.server_close)
        self.addCleanup(relay.shutdown)

    def send_the_first_request(self) -> None:
        shell_command = documented("aws ssm start-session").replace("aws ssm start-session --target", "echo")
        self.assertEqual(self.shell(shell_command).strip(), self.output("instances")["1"])
        self.token = self.machines.ursula(documented("sudo ursula token create"))

        self.assertEqual(self.shell(f"TOKEN={self.token}\n" + documented("URL=")), '[{"n":1}]')
        self.assertIn("token_missing", self.shell(f"curl --cacert trial.pem {self.output('url')}/v1/stream/hello"))

    def assert_stream_is_kept(self) -> None:
        address, _, read = documented("URL=").splitlines()
        self.assertEqual(self.shell(f"TOKEN={self.token}\n{address}\n{read}"), '[{"n":1}]')

    def recreate(self, *nodes: int) -> None:
        """Terminates the instances of nodes, and boots new ones with the same ids."""
        instances = self.output("instances")
        for node in nodes:
            self.machines.terminate(NODE_ADDRESSES[node - 1])
        self.terminate(*(instances[str(node)] for node in nodes))

        self.shell("terraform apply")
        self.boot(*nodes)

    def replace_a_node_under_its_id(self) -> None:
        self.recreate(2)
        self.wait_for_nodes(1, 102, 3)
        self.assert_stream_is_kept()

    def lose_all_nodes(self) -> None:
        # So that the bucket has the stream.
        self.machines.ursula(f"sudo ursula cluster stop-writes --address {NODE_ADDRESSES[0]}:4438")
        self.recreate(1, 2, 3)

        def refuses_the_store(address: str) -> bool:
            return "the object store belongs to cluster" in readiness(address, 4439)[1]

        wait_until("nodes that refuse the old prefix", lambda: all(map(refuses_the_store, NODE_ADDRESSES)))

    def restore(self) -> None:
        old_store = self.output("store")
        self.configure(store_prefix="cluster-2")
        self.recreate(1, 2, 3)
        self.wait_for_nodes(1, 2, 3)
        self.assertNotEqual(readiness(GATEWAY_ADDRESS, 4436)[0], 200, "the old gateway serves no empty cluster")

        stores = f"--from {old_store} --store {self.output('store')}"
        moto = f"--store-endpoint {os.environ['AWS_ENDPOINT_URL']} --store-path-style true"
        self.machines.ursula(f"sudo ursula restore {stores} {moto} --address {NODE_ADDRESSES[0]}:4438")

        self.machines.terminate(GATEWAY_ADDRESS)
        self.boot_gateway()
        self.assert_stream_is_kept()


if __name__ == "__main__":
    unittest.main()
