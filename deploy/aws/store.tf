locals {
  store = "s3://${aws_s3_bucket.store.id}/${var.store_prefix}"
  # Also without versioning, because a bucket that once had it keeps versions of its older objects. One day is the minimum of S3.
  noncurrent_days = var.store_version_days > 0 ? var.store_version_days : 1
}

# The offloaded data of all streams, from which the cluster can be restored.
resource "aws_s3_bucket" "store" {
  bucket_prefix = "${var.name}-"
  lifecycle {
    prevent_destroy = true
  }
}

resource "aws_s3_bucket_public_access_block" "store" {
  bucket                  = aws_s3_bucket.store.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_bucket_server_side_encryption_configuration" "store" {
  bucket = aws_s3_bucket.store.id
  rule {
    apply_server_side_encryption_by_default {
      sse_algorithm = "AES256"
    }
  }
}

# Off by default, because versions keep deleted data. Destroying this resource suspends versioning, and deletes nothing.
resource "aws_s3_bucket_versioning" "store" {
  count  = var.store_version_days > 0 ? 1 : 0
  bucket = aws_s3_bucket.store.id
  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_lifecycle_configuration" "store" {
  depends_on = [aws_s3_bucket_versioning.store]
  bucket     = aws_s3_bucket.store.id
  rule {
    id     = "removed"
    status = "Enabled"
    filter {}
    noncurrent_version_expiration {
      noncurrent_days = local.noncurrent_days
    }
    expiration {
      expired_object_delete_marker = true
    }
    abort_incomplete_multipart_upload {
      days_after_initiation = 1
    }
  }
}
