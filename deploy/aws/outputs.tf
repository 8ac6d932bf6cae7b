output "url" {
  description = "URL for clients."
  value       = var.public_url != null ? var.public_url : "${var.certificate_arn == null ? "http" : "https"}://${aws_lb.this.dns_name}"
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
  description = "Command that creates the cluster: run it once, on any storage node."
  value       = "sudo ursula cluster init ${join(" ", [for id, node in local.nodes : "--node ${id}=${node.address}:4438"])}"
}

output "token" {
  description = "Command that prints a token for all streams: run it on any storage node. `ursula token create --help` explains the flags."
  value       = "sudo ursula token create --key /etc/ursula/secrets/tokens.pem --bucket '*' --allow create,append,read,delete,erase,manage --expires-in 30d${var.token_audience == null ? "" : " --audience '${var.token_audience}'"}"
}

output "store" {
  description = "Object store of the cluster, for `ursula backup verify` and `ursula restore`."
  value       = local.store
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
