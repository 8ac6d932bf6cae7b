"""Follows docs/aws.md against moto, with the guide's own code blocks. Started by `run`, which isolates it.
Instances of moto run nothing: tests/tests/deploy.rs has the commands for storage nodes."""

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
from moto.ec2.models import ec2_backends
from moto.server import ThreadedMotoServer

ROOT = Path(__file__).resolve().parents[2]
LOG = Path(os.environ["COMMANDS_LOG"])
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
        TF_CLI_ARGS_destroy="-auto-approve",
    )
    # The installed provider, in place of one from a registry.
    provider = next(Path(os.environ["TOOLS"], "plugins").rglob("terraform-provider-aws*"))
    overrides = f'dev_overrides {{ "hashicorp/aws" = "{provider.parent}" }}'
    (Path.home() / ".tofurc").write_text(f"provider_installation {{\n{overrides}\n}}\n")


def documented(beginning: str) -> str:
    """The code block of the guide that begins with this text."""
    blocks = re.findall(r"```text\n(.*?) *```", (ROOT / "docs/aws.md").read_text(), re.DOTALL)
    (block,) = (block for block in blocks if block.lstrip().startswith(beginning))
    return textwrap.dedent(block)


def aws(service: str) -> Any:
    return boto3.client(service, region_name=os.environ["AWS_REGION"])


def running(name: str) -> list[dict[str, Any]]:
    filters = [{"Name": "instance-state-name", "Values": ["running"]}, {"Name": "tag:Name", "Values": [name]}]
    reservations = aws("ec2").describe_instances(Filters=filters)["Reservations"]
    return [instance for reservation in reservations for instance in reservation["Instances"]]


def is_disruptive(update: dict[str, Any]) -> bool:
    """Whether an update stops an instance or touches its volume."""
    attributes = ("instance_type", "user_data", "root_block_device")
    return any(update["before"].get(name) != update["after"].get(name) for name in attributes)


class Guide(unittest.TestCase):
    def begin(self, region: str, checkout: Path = ROOT) -> None:
        """An empty account with a certificate, and a folder that uses the module."""
        urllib.request.urlopen(os.environ["AWS_ENDPOINT_URL"] + "/moto-api/reset", b"").close()
        os.environ["AWS_REGION"] = region
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())) / "deployment"
        self.folder.mkdir()
        certificate = aws("acm").request_certificate(DomainName="streams.example.com")["CertificateArn"]
        module = documented('module "ursula"').replace("arn:aws:acm:...", certificate)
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
        ec2 = ec2_backends["123456789012"][os.environ["AWS_REGION"]]
        for node in nodes:
            ec2.get_subnet(node["SubnetId"]).del_subnet_ip(node["PrivateIpAddress"])

    def test_life_of_a_deployment(self) -> None:
        # Frankfurt lacks the preferred type of storage nodes.
        self.begin("eu-central-1")
        self.install()
        self.check_instances()
        self.check_load_balancer()
        self.update_and_grow()
        self.replace_a_node()
        self.lose_all_nodes()
        self.remove()

    def install(self) -> None:
        zone = aws("route53").create_hosted_zone(Name="example.com", CallerReference="test")["HostedZone"]["Id"]
        (self.folder / "dns.tf").write_text(documented('data "aws_route53_zone"'))
        self.shell("terraform apply -auto-approve")
        self.assertEqual(self.output("init"), documented("sudo ursula cluster init").strip())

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

        (template,) = ec2.describe_launch_templates()["LaunchTemplates"]
        versions = ec2.describe_launch_template_versions(LaunchTemplateId=template["LaunchTemplateId"])
        gateway = versions["LaunchTemplateVersions"][0]["LaunchTemplateData"]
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

    def lose_all_nodes(self) -> None:
        self.terminate(*self.output("instances").values())
        self.configure(nodes=[5, 6, 7], store_prefix="cluster-2")
        self.assertCountEqual(self.plan(), [f'create aws_instance.node["{node}"]' for node in (5, 6, 7)])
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
        self.shell("terraform apply -auto-approve")
        self.use(ROOT)
        self.configure(node_instance="m6gd.xlarge", gateway_instance="c6g.large")
        self.assertEqual(self.plan(), ["update aws_launch_template.gateway"])

    def test_plan_refuses_instance_types_that_the_zones_lack(self) -> None:
        self.begin("eu-central-2")
        self.configure(node_instance="i4g.large", gateway_instance="i4g.large")
        refusal = " ".join(self.shell("terraform plan", status=1).split())
        self.assertIn("set node_instance", refusal)
        self.assertIn("set gateway_instance", refusal)


if __name__ == "__main__":
    unittest.main()
