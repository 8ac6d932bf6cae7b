output "url" {
  description = "URL for clients."
  value       = var.public_url != null ? var.public_url : "${var.certificate_arn == null ? "http" : "https"}://${aws_lb.this.dns_name}"
}

output "load_balancer" {
  description = "Target of the DNS record for the host of public_url. An alias in Route 53 also needs zone_id."
  value       = { dns_name = aws_lb.this.dns_name, zone_id = aws_lb.this.zone_id }
}

output "node_instance" {
  description = "Instance type of new storage nodes."
  value       = local.node_instance
  precondition {
    condition     = contains(local.offered_node_instances, local.node_instance)
    error_message = "Not all zones offer ${join(" or ", local.node_instances)}: set node_instance, or zones."
  }
}

output "nodes" {
  description = "Addresses of the storage nodes, for `ursula cluster status --address`."
  value       = [for position, id in var.nodes : "${local.node_addresses[position]}:4438" if id != null]
}

output "zones" {
  description = "Zones of the storage nodes, by node id."
  value       = local.node_zones
}

output "instances" {
  description = "Instance ids of the storage nodes, by node id."
  value       = { for id, node in aws_instance.node : id => node.id }
}

output "init" {
  description = "Command that creates a cluster of nodes with other ids than 1, 2 and 3, which form theirs by themselves: run it once, on any storage node."
  value       = "${local.init_guard}sudo ursula cluster init ${join(" ", [for id, node in local.nodes : "--node ${id}=${node.address}:4438"])}"
}

# Boot scripts run only once. The units of nodes that 0.5.0 has created do not name the file, so the commands add it.
output "configure_node" {
  description = "Commands that give node_settings to an existing storage node, for its next start: run them on each node."
  value       = templatefile("${path.module}/templates/configure.sh", { environment = local.node_environment })
}

output "token" {
  description = "Command that prints a token for all streams: run it on any storage node. `ursula token create --help` explains the flags."
  value       = "sudo ursula token create --key /etc/ursula/secrets/tokens.pem --bucket '*' --allow create,append,read,delete,erase,manage --expires-in 30d${var.token_audience == null ? "" : " --audience '${var.token_audience}'"}"
}

output "store" {
  description = "Object store of the cluster, for `ursula backup verify` and `ursula restore`."
  value       = local.store
}

output "bucket" {
  description = "Name of the bucket."
  value       = aws_s3_bucket.store.id
}

output "secrets" {
  description = "Ids of the secrets in Secrets Manager, by tier."
  value       = { for tier, secret in aws_secretsmanager_secret.this : tier => secret.id }
}

output "store_secrets" {
  description = "Command that stores the files in /etc/ursula/secrets for all other instances: run it on the storage node that has the new ones."
  value = "sudo bash -o pipefail -c '${join(" && ", [
    for tier, files in { node = ".", gateway = local.gateway_files } :
    "tar -czC /etc/ursula/secrets ${files} | aws secretsmanager put-secret-value ${local.secret_flags[tier]} --secret-binary fileb:///dev/stdin"
  ])}'"
}

output "fetch_secrets" {
  description = "Command that fetches the stored secrets: run it on each other storage node."
  value       = "sudo bash -o pipefail -c 'aws secretsmanager get-secret-value ${local.secret_flags["node"]} --query SecretBinary --output text | base64 --decode | tar -xzC /etc/ursula/secrets --numeric-owner'"
}

output "replace_gateways" {
  description = "Command that replaces the gateways one by one, so that they have the stored secrets: run it where you run Terraform."
  value       = "aws autoscaling start-instance-refresh --region ${data.aws_region.here.region} --auto-scaling-group-name ${aws_autoscaling_group.gateway.name} --preferences MinHealthyPercentage=100,MaxHealthyPercentage=150,InstanceWarmup=30"
}
