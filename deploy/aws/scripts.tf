# The zone, address and boot script of each node. Nothing here depends on other nodes, so a change of one node changes only that node.

locals {
  # The position in the list gives the zone, in turn, and the address. A replacement gets both from the old node.
  private_subnets = [for place in range(3) : cidrsubnet(var.cidr, 4, 8 + place)]
  node_addresses  = [for position, id in var.nodes : cidrhost(local.private_subnets[position % 3], 10 + floor(position / 3))]
  nodes = {
    for position, id in var.nodes : tostring(id) => {
      place   = position % 3
      address = local.node_addresses[position]
      # Nodes 1 to 3 form the cluster from a list of peers. A second cluster would need empty disks at all three
      # addresses, and a store that no cluster has used. Peers take their ids from their positions, so any other node gets no
      # list: it keeps its id, and waits for a command.
      has_peers = position < 3 && id == position + 1
    } if id != null
  }
  # `init` while nodes form their cluster could leave them in two incomplete ones. Afterwards it changes nothing.
  forms_itself = length([for id, node in local.nodes : id if node.has_peers]) == 3
  init_guard   = local.forms_itself ? "sudo docker exec ursula-storage-node ready 4439 && " : ""
  # Of the subnet, which keeps its zone when the variable changes.
  node_zones = { for id, node in local.nodes : id => aws_subnet.private[node.place].availability_zone }
  # Gateways learn the other nodes from these, so they need no change when the cluster grows.
  seeds = [for position in range(3) : "${local.node_addresses[position]}:4438"]

  # Logins to ECR expire; the credential helper renews them for each pull.
  images = { node = [var.image.storage_node, var.image.ursula], gateway = [var.image.gateway] }
  docker = {
    for tier, images in local.images : tier => templatefile("${path.module}/templates/docker.sh", {
      registries = distinct([for image in images : split("/", image)[0] if strcontains(image, ".dkr.ecr.")])
    })
  }

  secrets = templatefile("${path.module}/templates/secrets.sh", { region = data.aws_region.here.region })

  # The lines of /etc/ursula/node.env.
  node_environment = join("\n", concat(
    [for name, value in var.node_settings : "URSULA_NODE_${upper(name)}=${value}"],
    var.tls == "required" ? [] : ["URSULA_NODE_WITHOUT_TLS=true"],
  ))

  node_scripts = {
    for id, node in local.nodes : id => templatefile("${path.module}/templates/node.sh", {
      docker = local.docker.node
      id     = id
      peers  = node.has_peers ? jsonencode(local.seeds) : ""
      zone   = local.node_zones[id]
      image  = var.image.storage_node
      ursula = var.image.ursula
      groups = var.groups
      store  = local.store
      region = data.aws_region.here.region

      environment    = local.node_environment
      tls            = var.tls
      secrets        = local.secrets
      node_secret    = aws_secretsmanager_secret.this["node"].id
      gateway_secret = aws_secretsmanager_secret.this["gateway"].id
      gateway_files  = local.gateway_files
    })
  }

  # The lines of TOML for each provider.
  token_providers = [for provider in var.token_providers : concat(
    [for name, value in provider : "${name} = ${jsonencode(value)}" if value != null && name != "required_claims"],
    [for name, claims in provider : "${name} = { ${join(", ", [for claim, text in claims : "${jsonencode(claim)} = ${jsonencode(text)}"])} }"
    if claims != null && name == "required_claims"],
  )]

  gateway_script = templatefile("${path.module}/templates/gateway.sh", {
    docker     = local.docker.gateway
    image      = var.image.gateway
    nodes      = jsonencode(local.seeds)
    proxies    = jsonencode([var.cidr])
    public_url = var.public_url == null ? "" : var.public_url
    region     = data.aws_region.here.region

    tls        = var.tls
    secrets    = local.secrets
    secret     = aws_secretsmanager_secret.this["gateway"].id
    tokens     = var.tokens
    token_keys = jsonencode(concat(["/etc/ursula/secrets/tokens.json"], var.token_keys))

    hosts   = var.tokens ? "" : jsonencode([aws_lb.this.dns_name])
    origins = var.allowed_origins == null ? "" : jsonencode(var.allowed_origins)

    token_audience  = var.token_audience == null ? "" : jsonencode(var.token_audience)
    token_providers = local.token_providers

    environment = join("\n", [for name, value in var.gateway_settings : "URSULA_GATEWAY_${upper(name)}=${value}"])
  })
}
