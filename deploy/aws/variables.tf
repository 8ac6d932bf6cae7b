variable "name" {
  description = "Prefix of the names of all resources."
  type        = string
  default     = "ursula"
}

variable "cidr" {
  description = "Address range of the network, a /16; it is divided into six subnets."
  type        = string
  default     = "10.20.0.0/16"
}

variable "zones" {
  description = "Three availability zones; by default the first three of the region. Fixed once the subnets exist."
  type        = list(string)
  default     = []
  validation {
    condition     = contains([0, 3], length(distinct(var.zones))) && length(var.zones) == length(distinct(var.zones))
    error_message = "Give three different zones, or none."
  }
}

variable "nodes" {
  description = "Ids of the storage nodes, which take the three zones in turn. Nodes 1, 2 and 3 form the cluster. Append ids to grow. Put a new id in the place of a replaced node, and null in that of a removed one; ids are never reused."
  type        = list(number)
  default     = [1, 2, 3]
  validation {
    condition     = length([for position, id in var.nodes : id if position < 3 && id != null]) == 3
    error_message = "The first three places need an id each, one per zone."
  }
  validation {
    condition     = length(distinct([for id in var.nodes : id if id != null])) == length([for id in var.nodes : id if id != null])
    error_message = "Each node needs an id of its own."
  }
}

variable "node_instance" {
  description = "Instance type of new storage nodes; must have a local NVMe disk. By default an arm64 type that the zones offer."
  type        = string
  default     = null
}

variable "gateway_instance" {
  description = "Instance type of gateways."
  type        = string
  default     = "m6g.large"
}

variable "gateways" {
  description = "Number of gateways: minimum, initial and maximum."
  type        = object({ min = number, desired = number, max = number })
  default     = { min = 2, desired = 2, max = 6 }
}

variable "architecture" {
  description = "Architecture of both instance types: arm64 or x86_64."
  type        = string
  default     = "arm64"
  validation {
    condition     = contains(["arm64", "x86_64"], var.architecture)
    error_message = "architecture must be arm64 or x86_64."
  }
}

variable "image" {
  description = "Images by target of the Dockerfile. storage_node and ursula apply to new storage nodes only."
  type        = object({ gateway = string, storage_node = string, ursula = string })
}

variable "groups" {
  description = "Number of groups that hold streams. Fixed for the life of the cluster: 8 for nodes with up to 4 processors, 24 for 16, and 48 for 64."
  type        = number
  default     = 8
}

variable "node_settings" {
  description = "Further settings of storage nodes, such as { feature_level_max = 4 }: see docs/reference/configuration.md. Existing nodes get them from the output configure_node."
  type        = map(string)
  default     = {}
  validation {
    condition     = alltrue([for name, value in var.node_settings : can(regex("^[a-z_]+$", name)) && can(regex("^.+$", value))])
    error_message = "Each setting needs its name in lower case, such as feature_level_max, and a value of one line."
  }
  validation {
    condition     = !anytrue([for name, value in var.node_settings : can(regex("^(node_id|peers|zone|groups|store|data_dir|(operations_)?listen|operations_token_file|cluster_.*|without_tls)$", name))])
    error_message = "The module sets the id, peers, zone, groups, store, directory, addresses, secrets and TLS of a node: use its variables."
  }
}

variable "gateway_settings" {
  description = "Further settings of gateways, such as { slow_request_ms = 200 }: see docs/reference/configuration.md. A change replaces the gateways."
  type        = map(string)
  default     = {}
  validation {
    condition     = alltrue([for name, value in var.gateway_settings : can(regex("^[a-z_]+$", name)) && can(regex("^.+$", value))])
    error_message = "Each setting needs its name in lower case, such as slow_request_ms, and a value of one line."
  }
  validation {
    condition     = !anytrue([for name, value in var.gateway_settings : can(regex("^(nodes|(operations_)?listen|operations_token_file|public_url|allowed_.*|token_(keys|audience|providers)|(cluster|tls|without)_.*)$", name))])
    error_message = "The module sets the nodes, addresses, origins, tokens and TLS of a gateway: use its variables."
  }
}

variable "restore_from" {
  description = "Name of the bucket of an earlier deployment, which the storage nodes may then read for `ursula restore`."
  type        = string
  default     = null
}

variable "store_prefix" {
  description = "Prefix of the offloaded data in the bucket. Change it only after the loss of every node."
  type        = string
  default     = "cluster"
}

variable "store_version_days" {
  description = "Days for which the bucket keeps deleted objects as versions, unless an erasure deletes them sooner. With 0 it keeps none."
  type        = number
  default     = 0
  validation {
    condition     = var.store_version_days >= 0 && floor(var.store_version_days) == var.store_version_days
    error_message = "store_version_days must be a whole number, 0 or more."
  }
}

variable "clients" {
  description = "Networks that may reach the load balancer."
  type        = list(string)
  default     = ["0.0.0.0/0"]
}

variable "tls" {
  description = "TLS from the load balancer to the storage nodes: required, off, or optional while a cluster is switched to it."
  type        = string
  default     = "required"
  validation {
    condition     = contains(["required", "optional", "off"], var.tls)
    error_message = "tls must be required, optional or off."
  }
}

variable "tokens" {
  description = "Whether clients need a token. Without, everybody who reaches the load balancer can do everything."
  type        = bool
  default     = true
}

variable "allowed_origins" {
  description = "Origins whose web pages may use the streams, such as https://app.example.com. By default all with tokens, and only local pages without."
  type        = list(string)
  default     = null
}

variable "token_keys" {
  description = "Further keys that verify tokens: https URLs, such as that of an identity provider."
  type        = list(string)
  default     = []
}

variable "token_audience" {
  description = "Audience that tokens must name, unless their provider has audiences. Without it, `ursula`."
  type        = string
  default     = null
}

variable "token_providers" {
  description = "Identity providers, each with the https URL of its keys: see docs/operate/identity-providers.md."
  type = list(object({
    keys            = string
    issuers         = list(string)
    audiences       = optional(list(string))
    audience_claim  = optional(string)
    grants_claim    = optional(string)
    required_claims = optional(map(string))
  }))
  default = []
}

variable "certificate_arn" {
  description = "Certificate of the load balancer (ACM). Without it, clients use plain HTTP, and tokens must be off. docs/operate/aws.md shows how to make one without a domain."
  type        = string
  default     = null
}

variable "public_url" {
  description = "Base URL in Location headers, such as https://streams.example.com; by default the host that the client requested. Without tokens, clients can use only this host and the name of the load balancer."
  type        = string
  default     = null
}

variable "monitoring" {
  description = "Networks that may reach /metrics of gateways and storage nodes, which also needs a secret: see docs/reference/deployments.md."
  type        = list(string)
  default     = []
}
