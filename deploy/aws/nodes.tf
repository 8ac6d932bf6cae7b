data "aws_ssm_parameter" "ami" {
  name = "/aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-${var.architecture}"
}

# An acknowledged append is on the local disks of storage nodes in at least two zones.
resource "aws_instance" "node" {
  for_each               = local.nodes
  ami                    = data.aws_ssm_parameter.ami.value
  instance_type          = local.node_instance
  subnet_id              = aws_subnet.private[each.value.place].id
  private_ip             = each.value.address
  vpc_security_group_ids = [aws_security_group.node.id]
  iam_instance_profile   = aws_iam_instance_profile.this["node"].name
  user_data              = local.node_scripts[each.key]
  # This volume has the secrets. The hardware always encrypts the local disk.
  root_block_device {
    encrypted   = true
    volume_type = "gp3"
    volume_size = 16
  }
  metadata_options {
    http_tokens = "required"
    # Requests of containers have an additional hop.
    http_put_response_hop_limit = 2
  }
  tags = { Name = "${var.name}-node-${each.key}", Tls = var.tls }

  # The first boot installs packages, pulls images and reaches S3.
  depends_on = [
    aws_route_table_association.private,
    aws_vpc_endpoint.s3,
    aws_iam_role_policy.store,
    aws_iam_role_policy.secrets,
    aws_iam_role_policy_attachment.this,
  ]
  lifecycle {
    # Terraform never destroys a storage node. An instance that was terminated by hand disappears from the state by itself.
    prevent_destroy = true
    # A change of these would replace or stop the instance, which erases its disk. They apply to new nodes only. The tag says how
    # the node was created.
    ignore_changes = [ami, instance_type, user_data, subnet_id, private_ip, root_block_device, tags["Tls"]]
    # Gateways with TLS would not reach the nodes of an older cluster.
    postcondition {
      condition     = var.tls != "required" || lookup(self.tags, "Tls", "off") != "off"
      error_message = "This node was created without TLS. Set tls = \"off\" and tokens = false to keep the cluster as it is, or switch it to TLS: see the upgrade from 0.1.0 in CHANGELOG.md."
    }
  }
}

# For states of earlier versions, which used indexes instead of ids.
moved {
  from = aws_instance.node[0]
  to   = aws_instance.node["1"]
}

moved {
  from = aws_instance.node[1]
  to   = aws_instance.node["2"]
}

moved {
  from = aws_instance.node[2]
  to   = aws_instance.node["3"]
}
