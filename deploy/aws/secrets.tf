# Certificates, the key of tokens, and the secret of operations listeners. The first storage node creates them, so neither the state
# of Terraform nor a boot script contains them.

resource "aws_secretsmanager_secret" "this" {
  for_each    = toset(["gateway", "node"])
  name_prefix = "${var.name}-${each.key}-"
  description = "Files for each ${each.key} of ${var.name}, as a compressed archive."
  lifecycle {
    # New nodes could not join the cluster without them.
    prevent_destroy = true
  }
}

locals {
  gateway_files = "ca.pem cluster.pem cluster.key server.pem server.key tokens.json operations-token"
  secret_flags = {
    for tier in ["gateway", "node"] : tier => "--region ${data.aws_region.here.region} --secret-id ${aws_secretsmanager_secret.this[tier].id}"
  }
}

data "aws_iam_policy_document" "node_secrets" {
  statement {
    actions   = ["secretsmanager:GetSecretValue", "secretsmanager:PutSecretValue"]
    resources = [for secret in aws_secretsmanager_secret.this : secret.arn]
  }
}

# Gateways cannot create certificates or tokens.
data "aws_iam_policy_document" "gateway_secrets" {
  statement {
    actions   = ["secretsmanager:GetSecretValue"]
    resources = [aws_secretsmanager_secret.this["gateway"].arn]
  }
}

resource "aws_iam_role_policy" "secrets" {
  for_each = {
    gateway = data.aws_iam_policy_document.gateway_secrets.json
    node    = data.aws_iam_policy_document.node_secrets.json
  }
  name   = "secrets"
  role   = aws_iam_role.this[each.key].id
  policy = each.value
}
