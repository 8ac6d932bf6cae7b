# The instance types that the zones offer, so that a missing type fails the plan, and not half of an apply.

data "aws_ec2_instance_type_offerings" "zones" {
  for_each      = toset(concat(local.node_instances, [var.gateway_instance]))
  location_type = "availability-zone"
  filter {
    name   = "instance-type"
    values = [each.key]
  }
}

locals {
  # In the order of preference. Each has 16 GiB of memory; the last has half the disk, but most regions offer it.
  node_instances = var.node_instance == null ? ["i4g.large", "i8g.large", "m6gd.xlarge"] : [var.node_instance]

  zones_offering = {
    for name, offerings in data.aws_ec2_instance_type_offerings.zones :
    name => setintersection(offerings.locations, aws_subnet.private[*].availability_zone)
  }
  offered_node_instances = [for name in local.node_instances : name if length(local.zones_offering[name]) == 3]
  # The output of this name refuses a type that is not offered.
  node_instance = coalescelist(local.offered_node_instances, local.node_instances)[0]
}
