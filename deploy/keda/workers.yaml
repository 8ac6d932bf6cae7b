# An example for KEDA 2.20: it scales the Deployment `workers` by the backlog of the subscription `jobs` in the bucket `shop`.
# The subscription needs `--leases stream`, or only one worker has work: see docs/guides/subscriptions.md#parallel-workers.
# The fields fit the schema of KEDA, and a gateway answers the request, but KEDA itself has never run this file.
#
# This works for any number of subscriptions. An autoscaler that asks Prometheus can use this query instead, but only 100
# subscriptions have the metric. The range bridges a change of the gateway that reports it.
#
#   max(max_over_time(ursula_gateway_subscription_backlog_streams{bucket="shop", subscription="jobs"}[1m]))
#
# KEDA needs an access token with `subscribe` on the subscription, and `read` on its streams. Such a token can also change and delete
# the subscription, and the one below covers the whole bucket. Replace it before it expires.
#
#   token=$(ursula token create --key "$KEYS/tokens.pem" --bucket shop --allow read,subscribe --subject keda --expires-in 90d)
#   kubectl create secret generic workers-backlog --from-literal token="$token"
#
# The operator of KEDA must trust the gateways: mount `ca.pem` in its folder /custom/ca. This scaler reads the parameter `ca` only
# together with a client certificate.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: workers-backlog
spec:
  secretTargetRef:
    - { parameter: token, name: workers-backlog, key: token }
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: workers
spec:
  scaleTargetRef: { name: workers }
  # The backlog includes leased streams, so the last worker stays until its work is done. With 0, new work waits for the next poll
  # and for the start of a pod.
  minReplicaCount: 1
  # Streams whose events keep failing also count, and more workers do not help them.
  maxReplicaCount: 20
  triggers:
    - type: metrics-api
      authenticationRef: { name: workers-backlog }
      metadata:
        # Without `pending_only`, the response would also list the idle streams.
        url: https://ursula.ursula.svc:4437/shop/__ds/subscriptions/jobs?pending_only=true
        valueLocation: backlog.streams
        # Streams for each pod: the `concurrency` of a worker, or more if work may wait.
        targetValue: "16"
        authMode: bearer
        # A gateway may count a large backlog for 5 s, and KEDA waits 3 s by default.
        timeout: 10s
