resource "aws_launch_template" "gateway" {
  name_prefix = "${var.name}-gateway-"
  # Resolved at each launch, so that a new release of the system does not replace instances.
  image_id               = "resolve:ssm:${data.aws_ssm_parameter.ami.name}"
  instance_type          = var.gateway_instance
  update_default_version = true
  vpc_security_group_ids = [aws_security_group.gateway.id]
  iam_instance_profile {
    name = aws_iam_instance_profile.this["gateway"].name
  }
  # The root volume of Amazon Linux, which has the secrets.
  block_device_mappings {
    device_name = "/dev/xvda"
    ebs {
      encrypted             = true
      volume_type           = "gp3"
      volume_size           = 16
      delete_on_termination = true
    }
  }
  metadata_options {
    http_tokens = "required"
  }
  user_data = base64encode(local.gateway_script)
  tag_specifications {
    resource_type = "instance"
    tags          = { Name = "${var.name}-gateway" }
  }
  lifecycle {
    # The auto-scaling group skips a zone without the type.
    precondition {
      condition     = length(local.zones_offering[var.gateway_instance]) >= 2
      error_message = "Fewer than two of the zones offer ${var.gateway_instance}: set gateway_instance."
    }
  }
}

resource "aws_autoscaling_group" "gateway" {
  name_prefix         = "${var.name}-gateway-"
  min_size            = var.gateways.min
  desired_capacity    = var.gateways.desired
  max_size            = var.gateways.max
  vpc_zone_identifier = aws_subnet.private[*].id
  target_group_arns   = [aws_lb_target_group.gateway.arn]
  # The load balancer avoids a gateway that restarts or drains. Replacing the instance would take longer than the restart.
  health_check_type = "EC2"
  launch_template {
    id      = aws_launch_template.gateway.id
    version = aws_launch_template.gateway.latest_version
  }
  # A change of the launch template replaces instances one by one. During the warm-up, the load balancer detects the new instance.
  instance_refresh {
    strategy = "Rolling"
    preferences {
      min_healthy_percentage = 100
      max_healthy_percentage = 150
      instance_warmup        = 30
    }
  }
  # The first boot installs packages and pulls an image.
  depends_on = [
    aws_route_table_association.private,
    aws_vpc_endpoint.s3,
    aws_iam_role_policy.launch,
    aws_iam_role_policy.secrets,
    aws_iam_role_policy_attachment.this,
  ]
  lifecycle {
    ignore_changes = [desired_capacity]
  }
}

# A new instance is in service when `templates/gateway.sh` reports a ready gateway. If that never happens, the old instances stay.
# The first instances start before this hook exists, since no gateway is ready before the cluster exists.
resource "aws_autoscaling_lifecycle_hook" "ready" {
  name                   = "ready"
  autoscaling_group_name = aws_autoscaling_group.gateway.name
  lifecycle_transition   = "autoscaling:EC2_INSTANCE_LAUNCHING"
  heartbeat_timeout      = 900
  default_result         = "ABANDON"
}

resource "aws_autoscaling_policy" "cpu" {
  name                   = "cpu"
  autoscaling_group_name = aws_autoscaling_group.gateway.name
  policy_type            = "TargetTrackingScaling"
  target_tracking_configuration {
    target_value = 60
    predefined_metric_specification {
      predefined_metric_type = "ASGAverageCPUUtilization"
    }
  }
}

resource "aws_lb" "this" {
  name               = var.name
  load_balancer_type = "application"
  subnets            = aws_subnet.public[*].id
  security_groups    = [aws_security_group.balancer.id]
  # docs/reference/deployments.md explains the timeouts.
  idle_timeout               = 60
  enable_http2               = true
  drop_invalid_header_fields = false
}

resource "aws_lb_target_group" "gateway" {
  name_prefix = "gw-"
  vpc_id      = aws_vpc.this.id
  port        = 4437
  # The load balancer accepts any certificate of a gateway.
  protocol         = var.tls == "required" ? "HTTPS" : "HTTP"
  protocol_version = "HTTP1"
  # Live readers count as open requests, so a crashed gateway would have the fewest, and attract all new ones.
  load_balancing_algorithm_type = "round_robin"
  deregistration_delay          = 30
  # The lowest values that an ALB allows.
  health_check {
    path                = "/ready"
    port                = 4436
    protocol            = "HTTP"
    interval            = 5
    timeout             = 2
    healthy_threshold   = 2
    unhealthy_threshold = 2
    matcher             = "200"
  }
  lifecycle {
    create_before_destroy = true
  }
}

resource "aws_lb_listener" "clients" {
  load_balancer_arn = aws_lb.this.arn
  port              = local.client_port
  protocol          = var.certificate_arn == null ? "HTTP" : "HTTPS"
  ssl_policy        = var.certificate_arn == null ? null : "ELBSecurityPolicy-TLS13-1-2-2021-06"
  certificate_arn   = var.certificate_arn
  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.gateway.arn
  }
  lifecycle {
    precondition {
      condition     = !var.tokens || var.certificate_arn != null
      error_message = "Clients would send their tokens without encryption: set certificate_arn. That needs no domain: see docs/operate/aws.md#without-a-domain."
    }
    precondition {
      condition     = !var.tokens || var.tls != "off"
      error_message = "The key of tokens comes with the certificates of the cluster: tokens need tls."
    }
  }
}
